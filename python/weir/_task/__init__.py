"""The parts of code that runs inside a task, beside an agent or a worker. They must not import the client."""
