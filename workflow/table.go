package workflow

// tableType is the type of the setting "table", the embedding table.
var tableType = objectOf(
	Setting{Name: "optimizer", Type: optimizerOf("sgd", "momentum", "adagrad", "rowwise_adagrad", "adam", "ftrl"), Doc: "Optimizer for the embedding rows. rowwise_adagrad stores one accumulator per row, whereas adagrad stores one per value. Default: the optimizer of the other parameters."},
	Setting{Name: "admit_after", Type: Type{Kind: Integer, Range: between(1, 1<<31)}, Doc: "Number of times a categorical value must occur before a row is allocated for it. Until then, the value is represented by an untrained row. Default: 1."},
	Setting{Name: "expire_after", Type: Type{Kind: Integer, Range: between(1, 1<<31)}, Doc: "Evict a row that has not been used for this many training steps. The actual time can differ by up to one eighth. Default: never."},
	Setting{Name: "precision", Type: oneOf("fp32", "fp16", "bf16"), Doc: "Numeric precision of the rows. fp16 and bf16 halve their memory and use deterministic stochastic rounding, which changes the result. The optimizer state keeps full precision. Default: fp32."},
	Setting{Name: "memory", Type: Type{Kind: Size, Range: atLeast(1 << 20)}, Doc: "Memory limit for all rows on all parameter servers together, such as 2GiB. A job that exceeds it fails with an error; rows are never dropped to fit. Default: no limit."},
	Setting{Name: "disk", Type: Type{Kind: Boolean}, Doc: "Spill the least recently used rows to the local disks of the parameter servers when they do not fit in memory. Requires the 'memory' setting; a spilled row still uses about 10 bytes of memory. Spilling does not change the result."},
)

// tableRule validates the settings of the embedding table, and fills in the defaults of its optimizer.
func tableRule(config any) (setting, problem string) {
	table, _ := config.(map[string]any)
	if table["disk"] == true && table["memory"] == nil {
		return "table.disk", "table.disk requires table.memory, the amount of memory that the rows can use"
	}
	optimizer, ok := table["optimizer"].(map[string]any)
	if !ok {
		return "", ""
	}
	if setting, problem = optimizerRule(optimizer); problem != "" && setting != "" {
		return "table." + setting, problem
	}
	return setting, problem
}
