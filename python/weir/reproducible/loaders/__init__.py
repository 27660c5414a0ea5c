"""Return PyTorch's map-style loaders to a position, without loading the batches before it.

A batch depends on its indices, and on the state of the process that loads it. `survey` divides that state into what a checkpoint
can carry and the rest, and `history` follows both in each such process. `channel` reaches the histories of workers, and `tracking`
has the hooks. With these, `skipping` resumes within a pass, and `persistent` restores the workers that outlive one.
"""
