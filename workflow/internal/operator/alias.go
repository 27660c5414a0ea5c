package operator

import (
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

var _ = register(Operator{
	Name:    "alias",
	Traits:  Traits{MovesAlias: true, SideEffects: true},
	Doc:     "Point an alias at a registered version of a model or dataset. No new version is created. Submitting the workflow requires the operator role.",
	Summary: []string{"{name}", "version {version}"},
	Settings: ObjectOf(
		Setting{Name: "model", Type: Type{Kind: Model}, Doc: "Model version: the output of an export step, or a name such as clicks@latest. Set either 'model' or 'data'."},
		Setting{Name: "data", Type: Type{Kind: File}, Doc: "Dataset version: a name such as clicks@latest, or an input that was given one."},
		Setting{Name: "alias", Required: true, Type: Type{Kind: Text, Pattern: AliasPattern, Form: aliasDescription}, Doc: "Alias to create or move, such as champion."},
	),
	Outputs: []Output{
		{Name: "name", Kind: Text, Doc: "Name of the model or dataset."},
		{Name: "version", Kind: Integer, Doc: "Version to which the alias now points."},
		{Name: "previous", Kind: Integer, Doc: "Version to which the alias pointed before, or 0 if it is new."},
	},
	rule: func(config map[string]any, with *syntax.Node) (setting, problem string) {
		switch {
		case with.Get("model") != nil && with.Get("data") != nil:
			return "data", "an alias points at one version; remove 'model' or 'data'"
		case config["model"] == nil && config["data"] == nil:
			return "alias", "the alias has no version to point at; set 'model' or 'data' to a version that exists"
		}
		return aliasRule(config, with)
	},
})
