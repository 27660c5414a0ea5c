"""The part of `reproducible: true` that runs inside a user's script. DESIGN.md explains it; start with `startup.install`."""
