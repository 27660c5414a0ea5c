package operator

// The setting has no default value, which would enter the cache keys of existing steps. It is early, because it selects nodes.
var instructionSetSetting = Setting{
	Name: "instruction_set", Early: true, Type: OneOf("avx512", "avx2", "portable"),
	Doc: "CPU instructions that PyTorch uses in a module, a custom loop or a reproducible command, which then runs only on nodes that have them. " +
		"It changes the result, and takes precedence over the agent's WEIR_CPU. Default: avx2 where available; a command uses the best of its node.",
}
