import os

import weir

rank, checkpoint = int(os.environ["RANK"]), weir.checkpoint()
if checkpoint.last_commit() is None:
    (checkpoint.folder / f"shard-{rank}").write_text(str(checkpoint.folder))
    checkpoint.save({"rank": rank})
    checkpoint.commit(7)
    (checkpoint.folder / f"shard-{rank}").write_text("torn")
    if rank == 2:
        os.kill(os.getpid(), 9)
    checkpoint.commit(8)
assert [path.read_text() for path in checkpoint.folder.glob("shard-*")] == [str(checkpoint.folder)] * 3
assert checkpoint.load() == {"rank": 0}
weir.output(resumed=checkpoint.last_commit(), nodes=int(os.environ["GROUP_WORLD_SIZE"]))
