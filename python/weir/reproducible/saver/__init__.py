"""Save what a loop has changed in the script's objects, and apply those changes to the objects of a restart.

Start with `state.State`. ../DESIGN.md explains the method.
"""
