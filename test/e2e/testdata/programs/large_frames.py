import weir


class Frame:  # as pandas has them, and large
    columns = ["word"]

    def to_csv(self, path, index):
        self.path = path
        path.write_text("word " * 300_000)


frame = Frame()
run = weir.submit("words.yaml", text=frame).wait(quiet=True)
frame.path.unlink()
print(run.retry("count").wait(quiet=True)["count.words"])
again = weir.submit("words.yaml", text=Frame()).wait(quiet=True)
print(again.content["inputs"] == run.content["inputs"])
