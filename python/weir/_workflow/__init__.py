"""The parts of the workflow language: they trace a user's functions, and write YAML. They need no cluster."""
