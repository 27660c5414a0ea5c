"""Runs its arguments as notebook cells, and prints the output of the last one."""

import sys

import nbformat
from nbclient import NotebookClient

cells = [nbformat.v4.new_code_cell(cell) for cell in sys.argv[1:]]
notebook = nbformat.v4.new_notebook(cells=cells)
client = NotebookClient(notebook, timeout=None)
client.create_kernel_manager()
client.km.shutdown_wait_time = 60  # A cluster that the notebook started stops with it.
client.execute()
print("".join(output.text for output in notebook.cells[-1].outputs if "text" in output), end="")
