from pathlib import Path

# The soak job script-loaders runs all functions.
FUNCTIONS = ["skip_in_a_plain_loop", "train_with_state_that_needs_a_replay", "train_on_a_shuffled_stateful_stream"]


def test_loaders_resume_exactly_and_as_cheaply_late_as_early(python):
    python("-m", "restarts", Path(__file__).with_name("loaders.py"), *FUNCTIONS)


def test_workers_of_a_fork_server_resume_exactly(python):
    python("-m", "restarts", "--forkserver", Path(__file__).with_name("loaders.py"), "train_with_an_unfinished_validation")
