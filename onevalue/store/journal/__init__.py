"""The durable copy of the value and its history. Start with journal.py.

awaited_saves.py and background_saves.py hold what waits for the next transaction.
storage.py runs the disk's work in a thread. sqlite/ defines the file, and history/ stores and reads earlier states.
"""
