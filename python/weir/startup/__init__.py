"""Modules that run before the user's code. An agent puts this directory itself on PYTHONPATH."""
