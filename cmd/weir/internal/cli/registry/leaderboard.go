package registry

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/leaderboard"
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/dataloader/source"
	"github.com/weir-ml/weir/internal/edition"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/worker"
	"github.com/weir-ml/weir/workflow"
	"github.com/weir-ml/weir/workflow/proposal"
)

// NewLeaderboardCommand returns the hidden command 'weir trial', through which the Python package compares models as
// 'weir init' does. The command and its JSON key keep their released names; both refer to the leaderboard.
func NewLeaderboardCommand() *cobra.Command {
	return &cobra.Command{
		Use: "trial DATA", Short: "Compare models for the generated workflow on standard input", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := io.ReadAll(cmd.InOrStdin())
			if err != nil {
				return err
			}
			board, err := compareModels(cmd.Context(), string(text), args[0], leaderboard.Models())
			if err != nil {
				return err
			}
			return json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"trial": board, "leaderboard": board.Lines()})
		},
	}
}

func (o initOptions) checkModel() error {
	switch {
	case o.model == "":
	case !slices.Contains(leaderboard.Models(), o.model):
		return exitcode.Usagef("--model must be linear, trees or network, got %q", o.model)
	case o.class != "" || o.noComparison || o.records > 0:
		return exitcode.Usagef("--model restricts the model comparison, which --class, --no-trial and --records skip; remove one of them")
	}
	return nil
}

// chooseModel compares models and makes p adopt the winner. If that is not possible, p keeps its model, unless the user
// asked for another.
func (o initOptions) chooseModel(ctx context.Context, p *proposal.Proposal, profile *dataloader.Profile, progress io.Writer) error {
	if o.class != "" || o.noComparison || p.Retrieval != nil || (p.Ratings && o.model == "") { // The leaderboard has no factorization.
		return nil
	}
	models := leaderboard.Models()
	if o.model != "" {
		models = []string{o.model}
	}
	board := proposal.Leaderboard{}
	err := errors.New("--records limits the reading")
	if !profile.Partial {
		if profile.Records >= slowComparisonRecords {
			fmt.Fprintln(progress, "comparing models, which can take up to a minute (--no-trial skips it)")
		}
		board, err = compareModels(ctx, p.Workflow("leaderboard"), p.Data, models)
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil && o.model != "":
		return exitcode.Usagef("--model %s: %v", o.model, err)
	case err != nil:
		fmt.Fprintf(progress, "no model comparison: %v; the model was chosen from the shape of the data\n", err)
	default:
		p.Adopt(board)
	}
	return nil
}

// slowComparisonRecords is the minimum number of records for which a comparison is slow enough to be announced.
const slowComparisonRecords = 3000

// compareModels runs the split step of a generated workflow on a local table, and compares models on its training set.
func compareModels(ctx context.Context, text, data string, models []string) (proposal.Leaderboard, error) {
	quoted, err := json.Marshal(data)
	if err != nil {
		return proposal.Leaderboard{}, err
	}
	compiled, err := workflow.Compile("workflow.yaml", text, workflow.Options{Inputs: map[string]string{"data": string(quoted)}})
	if err != nil {
		return proposal.Leaderboard{}, err
	}
	training, err := runSplit(ctx, compiled, "train", 0)
	if err != nil {
		return proposal.Leaderboard{}, err
	}
	sample := training
	if limit := leaderboard.MaxRecords(training.Schema); training.Records > limit {
		// Use a validation set as the sample: it excludes the test set, and can be read without holding the other records
		// in memory.
		if sample, err = runSplit(ctx, compiled, "validation", min(float64(limit)/float64(training.Records), 0.9)); err != nil {
			return proposal.Leaderboard{}, err
		}
	}
	return leaderboard.Run(ctx, source.New(nil, nil).Open, sample, training.Records, models)
}

// runSplit runs the first step of a generated workflow, and returns one of its datasets. validation, if not 0, is the
// share of the records outside the test set that form the validation set.
func runSplit(ctx context.Context, w *workflow.Workflow, output string, validation float64) (dataloader.Dataset, error) {
	var settings map[string]any
	if err := json.Unmarshal([]byte(w.Steps()[0].GetConfig()), &settings); err != nil {
		return dataloader.Dataset{}, err
	}
	if validation > 0 {
		holdout, _ := settings["holdout"].(float64) // absent if the test set has its own files
		settings["validation"] = validation * (1 - holdout)
	}
	config, err := json.Marshal(settings)
	if err != nil {
		return dataloader.Dataset{}, err
	}
	spec := &weirv1.TaskSpec{Config: string(config), Seed: w.Seed, Edition: uint32(edition.Newest)}
	outputs, err := worker.Split(ctx, worker.Step{Spec: spec, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return dataloader.Dataset{}, err
	}
	if d, ok := outputs[output].(*dataloader.Dataset); ok { // the validation set, which is optional
		return *d, nil
	}
	return outputs[output].(dataloader.Dataset), nil
}
