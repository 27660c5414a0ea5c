package workflow

// Options are the parameters of a compilation. The zero value suits a self-contained spec.
type Options struct {
	// Inputs holds values of the declared inputs, as JSON. The other inputs use their defaults.
	Inputs map[string]string
	// Workflows holds the sources of the workflow files that the spec references, directly or indirectly, by path
	// relative to the spec's directory. See Gather.
	Workflows map[string]string
	// Names resolves names such as clicks@3. If it is nil, every name is accepted and left unresolved.
	Names Names
	// Secrets returns an error for a secret that the team does not have. If it is nil, every secret is assumed to
	// exist.
	Secrets func(name string) error
	// Operator compiles a workflow for use as an operator: inputs without a default need no value yet.
	Operator bool
}
