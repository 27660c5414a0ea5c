package released

import (
	"slices"

	"github.com/weir-ml/weir/test/internal/release"
)

// recipe describes how a release makes a model.
type recipe struct {
	format int
	name   string
	// requests names a file in sources/requests. The release must accept the first request.
	requests string
	// modules lists the Python packages that serving needs.
	modules []string
	// deploy creates a deployment with the recipe's name.
	deploy func(c *devCluster, name string)
}

var (
	needsTorch        = []string{"torch"}
	needsTransformers = []string{"torch", "transformers"}
)

// recipes has the models of each release, besides the built-in model that recipesOf adds.
var recipes = map[string][]recipe{
	release.Second: {
		{2, "embeddings", "embeddings", nil, trained("embeddings", "class=nets:Embedded")},
		{3, "onnx", "tensor", nil, pushed("graph", "imported/linear.onnx")},
		{3, "torch", "tensor", needsTorch, pushed("weights", "imported/module")},
	},
	"48085094": {
		{4, "frozen", "numbers", nil, trained("module", "class=nets:Frozen")},
		{4, "text", "notes", needsTorch, trained("text", "class=nets:Text")},
		{5, "finish", "tensor", needsTorch, pushed("weights", "imported/module")},
		{6, "lightgbm", "boosted", nil, pushed("", "imported/lightgbm.txt", "--label", "churn", "--classes", "no,yes")},
		{6, "columns", "columns", nil, pushed("graph", "imported/linear.onnx",
			"--columns", "a,b,c", "--label", "label", "--classes", "yes,no", "--reference", "data/reference.csv")},
		{7, "trees", "trees", nil, trained("trees")},
		{7, "threshold", "trips", nil, trained("threshold")},
		{8, "labels", "trips", nil, trained("labels")},
		{8, "catalog", "catalog", nil, trained("catalog")},
		{8, "gaps", "embeddings", nil, trained("embeddings", "class=nets:Embedded")},
	},
	"7c7b6b32": {
		{7, "offset", "trees", nil, trained("offset")},
		{9, "sparse", "boosted", nil, pushed("", "imported/xgboost.json", "--zero-as-missing")},
	},
	release.V100: {
		{10, "pickled", "columns", []string{"sklearn", "pandas"}, func(c *devCluster, name string) {
			c.save("pickled")
			c.deploy(name)
		}},
		{11, "stages", "numbers", needsTorch, trained("pipeline", "class=nets:Staged")},
	},
	"a0c3841f": {
		{12, "json", "chats", needsTorch, trained("text", "class=nets:Text", "data=data/chats.jsonl")},
		{12, "tied", "numbers", needsTorch, trained("pipeline", "class=nets:Tied")},
	},
	"6eb0ca67e": {
		{13, "encoder", "texts", needsTransformers, pushed("berts", "imported/encoder")},
		{13, "state-dict", "tensor", needsTorch, pushed("weights", "imported/module/model.safetensors", "--class", "net:Net", "--code", "imported/module")},
	},
	"0b9ea5963": {
		{14, "truncated", "texts", needsTransformers, pushed("berts", "imported/encoder")},
		{14, "scores", "texts", needsTransformers, pushed("berts", "imported/topics", "--classes", "a,b,c")},
		{15, "tables", "embeddings", nil, trained("embeddings", "class=nets:Embedded")},
		{16, "difference", "items", nil, func(c *devCluster, name string) {
			c.save("days")
			trained("difference")(c, name)
		}},
	},
}

// recipesOf returns the models of a release. Each has the built-in one, because its edition determines how requests are read.
func recipesOf(commit string) []recipe {
	builtIn := recipe{2, "builtin", "trips", nil, trained("builtin")}
	if commit == release.First {
		builtIn.format = 1
	}
	return append([]recipe{builtIn}, recipes[commit]...)
}

// trained runs a workflow of sources/models with the given inputs.
func trained(workflow string, inputs ...string) func(*devCluster, string) {
	return func(c *devCluster, name string) {
		c.submit("models/"+workflow+".yaml", slices.Concat(inputs, []string{"name=" + name})...)
	}
}

// pushed imports a model, after the named function of sources/save.py, if any, has written its files.
func pushed(function string, arguments ...string) func(*devCluster, string) {
	return func(c *devCluster, name string) {
		if function != "" {
			c.save(function)
		}
		c.weir(append([]string{"model", "push", name}, arguments...)...)
		c.deploy(name)
	}
}
