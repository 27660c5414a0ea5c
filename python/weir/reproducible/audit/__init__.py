"""Name the state that a loop has changed and a restart lacks.

The saver lists what it knows, so its gaps are silent. The audit lists what it ignores, so its gaps are loud. It must not
import the saver. Start with `record.Audit`.
"""
