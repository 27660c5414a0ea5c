"""Generate training scripts, interrupt them under `reproducible: true`, and compare their files with an undisturbed run.

`cases` draws a case from a seed, and `scripts` combines its `habits` into source files. `starts` runs them in the role of
the agent, `outputs` reads what they wrote, and `verdicts` classifies the result. No rule is shared with the code under test.
"""
