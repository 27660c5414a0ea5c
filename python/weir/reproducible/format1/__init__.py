"""Script checkpoints of format 1, which release 1.1.0 reads and writes.

A run keeps its format, because its ranks may restart on agents of either release. The names under which this package finds
objects are part of that format, so its rules must not change. Such checkpoints have no audit.
"""
