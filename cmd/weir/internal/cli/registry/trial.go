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

// NewTrialCommand returns the hidden command 'weir trial', through which the Python package runs the trial of 'weir init'.
func NewTrialCommand() *cobra.Command {
	return &cobra.Command{
		Use: "trial DATA", Short: "Compare models for the generated workflow on standard input", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := io.ReadAll(cmd.InOrStdin())
			if err != nil {
				return err
			}
			t, err := runTrial(cmd.Context(), string(text), args[0], leaderboard.Models())
			if err != nil {
				return err
			}
			return json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"trial": t, "leaderboard": t.Leaderboard()})
		},
	}
}

func (o initOptions) checkModel() error {
	switch {
	case o.model == "":
	case !slices.Contains(leaderboard.Models(), o.model):
		return exitcode.Usagef("--model must be linear, trees or network, got %q", o.model)
	case o.class != "" || o.noTrial || o.records > 0:
		return exitcode.Usagef("--model restricts the trial, which --class, --no-trial and --records skip; remove one of them")
	}
	return nil
}

// chooseModel runs a trial and makes p adopt its winner. If no trial is possible, p keeps its model, unless the user
// asked for another.
func (o initOptions) chooseModel(ctx context.Context, p *proposal.Proposal, profile *dataloader.Profile, progress io.Writer) error {
	if o.class != "" || o.noTrial || p.Retrieval != nil || p.Ratings && o.model == "" { // A trial has no factorization.
		return nil
	}
	models := leaderboard.Models()
	if o.model != "" {
		models = []string{o.model}
	}
	t, err := proposal.Trial{}, errors.New("--records limits the reading")
	if !profile.Partial {
		if profile.Records >= slowTrialRecords {
			fmt.Fprintln(progress, "comparing models, which can take up to a minute (--no-trial skips it)")
		}
		t, err = runTrial(ctx, p.Workflow("trial"), p.Data, models)
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil && o.model != "":
		return exitcode.Usagef("--model %s: %v", o.model, err)
	case err != nil:
		fmt.Fprintf(progress, "no trial: %v; the model was chosen from the shape of the data\n", err)
	default:
		p.Adopt(t, edition.Newest)
	}
	return nil
}

// slowTrialRecords is the size of a table from which a trial takes long enough to announce it.
const slowTrialRecords = 3000

// runTrial runs the split step of a generated workflow on a local table, and compares models on its training set.
func runTrial(ctx context.Context, text, data string, models []string) (proposal.Trial, error) {
	quoted, err := json.Marshal(data)
	if err != nil {
		return proposal.Trial{}, err
	}
	compiled, err := workflow.Compile("workflow.yaml", text, workflow.Options{Inputs: map[string]string{"data": string(quoted)}})
	if err != nil {
		return proposal.Trial{}, err
	}
	training, err := runSplit(ctx, compiled, "train", 0)
	if err != nil {
		return proposal.Trial{}, err
	}
	sample := training
	if limit := leaderboard.MaxRecords(training.Schema); training.Records > limit {
		// A validation set is a sample that avoids the test set, and that can be read without holding the other records.
		if sample, err = runSplit(ctx, compiled, "validation", min(float64(limit)/float64(training.Records), 0.9)); err != nil {
			return proposal.Trial{}, err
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
