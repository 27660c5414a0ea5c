"""Record the hyperparameters of a script: `sources` finds them, `values` flattens them, and `redaction` withholds credentials."""
