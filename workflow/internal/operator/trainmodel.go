package operator

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/weir-ml/weir/model"
	"github.com/weir-ml/weir/model/boost"
	"github.com/weir-ml/weir/workflow/internal/syntax"
)

var modelType = ObjectOf(
	Setting{Name: "layers", Type: Type{Kind: List, Items: &layerType, AtMost: 1000}, Doc: "Hidden layers, from first to last. The output layer is determined by the loss."},
	Setting{Name: "image", Type: Type{Kind: List, Items: &Type{Kind: Integer, Range: Between(1, 1<<14)}, AtMost: 3}, Doc: "For image layers: height and width of an image, followed by the number of channels if there is more than one."},
	Setting{Name: "factors", Type: Type{Kind: Integer, Range: Between(0, 1024)}, Doc: "Embedding dimension of each categorical value, in addition to its linear weight. The embeddings are inputs to the layers and to the pairwise interactions. With a catalog, it is the size of the query and item vectors."},
	Setting{Name: "pairs", Type: Type{Kind: Boolean}, Doc: "Add pairwise interactions between the embeddings of the categorical features, as in a factorization machine or DeepFM. With false, the model is Wide & Deep. Default: true for binary classification and regression."},
	Setting{Name: "loss", Type: lossType, Doc: lossDoc()},
	Setting{Name: "label_weights", Unlisted: true, Type: Type{Kind: Map, Items: &Type{Kind: Number, Range: Between(0, 1e6)}}, Doc: "With several labels: factor of each label's loss, such as {buy: 5}. Default: 1."},
	Setting{Name: "trees", Unlisted: true, Optional: true, Type: treesType, Doc: "Gradient-boosted trees to use instead of 'layers'; write {} for the defaults. They take no 'optimizer', 'batch' or 'epochs'. See docs/guides/trees.md."},
	Setting{Name: "monotone", Unlisted: true, Type: Type{Kind: Map, Items: new(OneOf("increasing", "decreasing"))}, Doc: "For trees: monotone constraints by numeric column, such as {debt: increasing}. They apply to the predicted number, or to the probability of the second of two classes."},
	Setting{Name: "offset", Unlisted: true, Type: Type{Kind: Text}, Doc: "For trees with the poisson or tweedie loss: a numeric column, or log(COLUMN), that is added to the logarithm of the prediction. With log(exposure), the prediction is proportional to the column exposure."},
	Setting{Name: "class", Type: Type{Kind: Text, Pattern: `^[A-Za-z_]\w*([./][A-Za-z_]\w*)*:[A-Za-z_]\w*$`, Form: "a Python file and a class of it, such as net:Net for the class Net of net.py"}, Doc: "PyTorch module to use instead of 'layers'. For example, net:Net is the class Net in net.py, next to the workflow file. See docs/guides/pytorch.md."},
	Setting{Name: "command", Type: Type{Kind: List, Items: &Type{Kind: Text}, AtLeast: 1}, Doc: "Program and arguments of a model plugin to use instead of 'layers'. See docs/reference/plugins.md for the protocol."},
	Setting{Name: "arguments", Type: Type{Kind: Map, Items: &Type{Kind: JSON}}, Doc: "Arguments for the class's constructor or for the program, such as {hidden: 128}. If the constructor has parameters named 'inputs' and 'outputs', they are filled in automatically."},
	Setting{Name: "code", Type: Type{Kind: Text}, Doc: "Directory that contains the code for 'class' or 'command', relative to the workflow file. It works like the 'code' setting of the command operator. Default: the workflow's directory."},
	Setting{Name: "group", Type: Type{Kind: Text}, Doc: "Binary classification: a categorical feature that groups the records, such as user. The ranking loss compares records only within a group, and the evaluate operator reports group_auc."},
)

// lossType is the type of the setting "model.loss".
var lossType = Type{
	Kind: Text, Choices: append(model.LossNames(), model.SoftmaxLoss, boost.Poisson, boost.Quantile, boost.Tweedie),
	lateChoices: []string{boost.Tweedie},
}

// layerType is the type of a layer. modelRule checks which settings apply to which kind of layer.
var layerType = ObjectOf(
	Setting{Name: "type", Required: true, Type: OneOf("dense", "conv2d", "max_pool", "dropout", "layer_norm", "batch_norm", "cross"), Doc: "Layer type. 'conv2d' (2D convolution) and 'max_pool' (max pooling) require model.image. 'dropout' zeroes a fraction of the values during training to reduce overfitting. 'layer_norm' normalizes the values of each record and applies a learned scale and offset. 'batch_norm' does the same for each feature over one replica's batch, and for images also over all positions. 'cross' is a DCN V2 cross layer; each additional cross layer raises the order of the feature interactions by one."},
	Setting{Name: "units", Type: Type{Kind: Integer, Range: Between(1, 1<<20)}, Doc: "Number of outputs of a dense layer, or of output channels of a conv2d layer. Required for both."},
	Setting{Name: "activation", Type: OneOf("relu", "tanh", "sigmoid", "none"), Doc: "Activation function of a dense or conv2d layer. Default: relu."},
	Setting{Name: "size", Type: Type{Kind: Integer, Range: Between(1, 1<<14)}, Doc: "Side length of the square kernel of a conv2d or max_pool layer. Required for both."},
	Setting{Name: "rate", Type: Type{Kind: Number, Range: openInterval(0, 1)}, Doc: "Fraction of the values that a dropout layer sets to 0."},
	Setting{Name: "rank", Type: Type{Kind: Integer, Range: Between(1, 1<<20)}, Doc: "For a cross layer with many inputs: rank of a low-rank factorization of its weight matrix."},
)

// modelRule validates a model as far as is possible without its data. It skips a model whose settings come from another
// step; the task validates the complete model again.
func modelRule(config any) (setting, problem string) {
	var spec model.Spec
	if err := json.Unmarshal([]byte(syntax.EncodeJSON(config)), &spec); err != nil {
		return "", ""
	}
	if settings, isMap := config.(map[string]any); isMap && spec.Program != nil && spec.Class != "" {
		settings["class"] = moduleOf(spec.Class)
	}
	err := spec.Validate()
	if err == nil {
		return "", ""
	}
	problem = strings.TrimPrefix(err.Error(), "model: ")
	// A message about a setting starts with its name.
	name := strings.TrimLeft(problem, `'"`)
	name = name[:strings.IndexFunc(name+" ", func(r rune) bool { return r < 'a' || r > 'z' })]
	if modelType.SettingNamed(name) == nil {
		name = "layers"
	}
	return "model." + name, problem
}

// moduleOf converts a class to its canonical form: models/net.py:Net becomes models.net:Net.
func moduleOf(class string) string {
	file, name, _ := strings.Cut(class, ":")
	return strings.ReplaceAll(strings.TrimSuffix(file, ".py"), "/", ".") + ":" + name
}

// parallelType is the type of the setting "model_parallel".
var parallelType = ObjectOf(
	Setting{Name: "shards", Default: 1, Early: true, Type: Type{Kind: Integer, Range: Between(1, model.MaxShards)}, Doc: "Number of model shards. Each shard can run on a different worker, so no worker has to hold the whole model. It affects throughput and memory, not the result, except for rounding differences with 'codec: int8', and with 'clip_norm' between one shard and several unless 'split' is 'pipeline'."},
	Setting{Name: "split", Type: OneOf(model.SplitLayers, model.SplitPipeline), Doc: "Sharding strategy. 'layers' (tensor parallelism) gives each shard an equal part of the units of every dense layer. 'pipeline' (pipeline parallelism) gives each shard consecutive layers of any type, or consecutive stages of a PyTorch module; see docs/guides/pipelines.md. Default: layers."},
	Setting{Name: "micro_batches", Type: Type{Kind: Integer, Range: Between(1, model.MaxMicroBatches)}, Doc: "For 'split: pipeline': number of micro-batches per batch, which lets the shards work concurrently. For a PyTorch module it affects rounding and random numbers, also with one shard. Default: 4."},
)

// parallelRule fills in the defaults of model parallelism, and checks the number of shards.
func parallelRule(config map[string]any, with *syntax.Node) (setting, problem string) {
	parallel := config["model_parallel"].(map[string]any)
	shards := syntax.ToUint64(parallel["shards"])
	if node := with.Get("model_parallel"); node != nil && len(node.Fields) > 0 && node.Get("shards") == nil {
		return "model_parallel", "model_parallel requires the number of shards; for example, add 'shards: 2'"
	}
	if shards == 1 {
		return "", ""
	}
	if parallel["split"] == nil {
		parallel["split"] = model.SplitLayers
	}
	if parallel["split"] == model.SplitPipeline && parallel["micro_batches"] == nil {
		parallel["micro_batches"] = model.DefaultMicroBatches
	}
	replicas := syntax.ToUint64(config["replicas"])
	partitions := syntax.ToUint64(config["partitions"])
	switch {
	case replicas*shards > MaxGang:
		return "model_parallel.shards", fmt.Sprintf("%d replicas with %d shards each exceed the limit of %d", replicas, shards, MaxGang)
	case partitions < shards:
		return "model_parallel.shards", fmt.Sprintf("%d partitions for %d shards: each shard needs at least one partition", partitions, shards)
	}
	return shardingRule(parallel, config["model"])
}

// shardingRule checks that the model can be sharded, as far as is possible without its data.
func shardingRule(parallel map[string]any, config any) (setting, problem string) {
	var spec model.Spec
	var p model.Parallel
	if json.Unmarshal([]byte(syntax.EncodeJSON(config)), &spec) != nil || json.Unmarshal([]byte(syntax.EncodeJSON(parallel)), &p) != nil ||
		(p.Split != model.SplitLayers && p.Split != model.SplitPipeline) {
		return "", "" // Some settings come from another step. The task validates them again.
	}
	if err := p.Validate(spec); err != nil {
		return "model_parallel.shards", strings.TrimPrefix(err.Error(), "model: ")
	}
	return "", ""
}

// lossDoc describes the loss setting from the losses that package model defines.
func lossDoc() string {
	var phrases []string
	scores := ""
	for _, name := range model.LossNames() {
		loss := model.LossNamed(name)
		phrases = append(phrases, loss.Doc)
		if loss.RanksOnly() {
			scores += " With '" + name + "', predictions are scores, not probabilities."
		}
	}
	phrases[len(phrases)-1] = "or " + phrases[len(phrases)-1]
	return "Loss function: " + strings.Join(phrases, ", ") + "." + scores +
		" Trees also accept 'poisson' for counts, 'tweedie' for amounts that are often 0, and 'quantile'." +
		" A model with a catalog accepts 'softmax', its default, and 'ranking'. Default: cross_entropy or mse, depending on the label."
}
