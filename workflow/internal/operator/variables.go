package operator

import (
	"maps"
	"slices"
	"strings"
)

var mlflowSetting = Setting{
	Name: "mlflow", Early: true, Type: Type{Kind: Boolean},
	Doc: "Let the MLflow client log to this run. The command gets MLFLOW_TRACKING_URI, " +
		"MLFLOW_RUN_ID and a token that is valid only for this run, while the command is running. See docs/guides/mlflow.md.",
}

// mlflowRule rejects variables that would send the run's token to another server.
func mlflowRule(config map[string]any) (setting, problem string) {
	environment, _ := config["environment"].(map[string]any)
	for _, name := range []string{"MLFLOW_TRACKING_URI", "MLFLOW_TRACKING_TOKEN", "MLFLOW_RUN_ID"} {
		if config[mlflowSetting.Name] == true && environment[name] != nil {
			return "environment", "mlflow sets " + name + "; remove the variable, or remove 'mlflow' to use another server"
		}
	}
	return "", ""
}

var trainEnvironmentSetting = Setting{
	Name: "environment", Early: true, Type: Type{Kind: Map, Items: &Type{Kind: Text, JSON: true}},
	Doc: "Environment variables for a PyTorch module or model plugin while it trains, such as {HF_HUB_OFFLINE: 1}. They are not stored with the model.",
}

// trainEnvironmentRule rejects variables that would disconnect a program from its worker.
func trainEnvironmentRule(config map[string]any) (setting, problem string) {
	environment, _ := config["environment"].(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(environment)) {
		if name == "" || strings.ContainsAny(name, "=\x00") || strings.HasPrefix(name, "WEIR_") {
			return "environment", "environment: the name '" + name + "' is invalid or reserved; choose another one"
		}
	}
	return "", ""
}
