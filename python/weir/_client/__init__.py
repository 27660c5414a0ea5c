"""The parts of the client, which runs on a user's machine and calls a cluster. It may import all other areas."""
