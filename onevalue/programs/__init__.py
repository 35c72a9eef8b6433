"""What OneValue knows of the programs that read the value. No I/O and no clock.

A *program* is one process with a stream. An *application* is the programs with one name and selector. A *replica* is an
application's programs on one host or pod.
"""
