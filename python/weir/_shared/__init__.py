"""The rules for values, tables and code that the client, workflows and tasks all apply. They import no other area."""
