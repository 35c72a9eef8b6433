"""The web UI at `/`. Start with feature.py, which builds its routes.

The code in browser/ runs in the browser. On the node, rows/ computes what the web UI shows, feed/ streams it, and
edits/ turns the user's input into merge patches.
"""
