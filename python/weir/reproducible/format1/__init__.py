"""Read the script checkpoints of format 1, which release 1.1.0 has written. The restored script saves in the current format.

The names under which this package finds objects are part of format 1, so its rules must not change. Such checkpoints have no audit.
"""
