package local

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/cmd/weir/internal/bench"
)

func newBenchModulesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "modules", Short: "Benchmark the predictions of PyTorch models against ONNX Runtime", Args: cobra.NoArgs,
		Long: `Train or import models on a temporary cluster, and measure the CPU time of their predictions.
The rows are modules/MODEL/PATH, where MODEL is:

  din       attention over a history of 20 items
  mmoe      a mixture of six experts, with two labels
  bst       a transformer layer over the history and the candidate
  dlrm      DLRM with 13 numbers and 26 embeddings
  plain     an imported 100-512-256-128-1 network
  resnet    an imported ResNet-18 on 224x224 images, with only json and grpc, and N up to 32
  resnet64  the same on 64x64 images with a column for each value, with only predict

and PATH is:

  json/N    requests of N records (1, 32 or 500) to /predict
  grpc/N    the same over gRPC, with binary tensors
  predict   the step of that name on a CSV file, without the time to start and to load the model

A request to one of the first four models has one user, as its context, and N candidates. The time
is that of the serving process or of the step's task, with parsing and embedding lookups, but
without the gateway. ONNX Runtime runs the same model from after the lookups, on ready tensors and
one thread; for predict, with the better of 32 and 500 records per batch.

A row has the records per CPU second, so a ratio above 1 means that Weir is faster. Below it are
both CPU times. With --earlier, every row is repeated as ROW/earlier, against that release. The
command fails if a prediction differs from ONNX Runtime's by more than 1e-5.

It needs Linux, and the packages torch, onnx and onnxruntime for python3 or for the interpreter
in WEIR_PYTHON. Each side sends requests for 15% of --seconds, which also scales the CSV file.`,
		Example: `  weir bench modules
  weir bench modules --only grpc/500 --runs 3
  env WEIR_PYTHON=.venv/bin/python weir bench modules --only dlrm --seconds 10`,
	}
	return asComparison(cmd, 1, func(ctx context.Context, o bench.Options) ([]bench.Row, error) {
		return bench.Modules(ctx, o, cmd.ErrOrStderr())
	})
}
