package runs

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/exitcode"
	"github.com/weir-ml/weir/internal/login"
)

func newRunTagCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "tag RUN NAME=VALUE...",
		Short: "Set or remove tags on a run",
		Long:  `Set tags on a run. 'weir run ls' can filter by tag. An empty value removes a tag.`,
		Example: `  weir run tag 12 team=ads sweep=rates
  weir run tag 12 sweep=  # remove a tag
  weir run ls "tags.team = 'ads'"`,
		Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			tags, err := parseTags(args[1:])
			if err != nil {
				return err
			}
			return labelRun(cmd, &weirv1.LabelRunRequest{Run: args[0], Tags: tags})
		},
	}
}

func newRunNoteCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "note RUN TEXT",
		Short:   "Add or replace a run's note",
		Long:    `Add a note to a run, replacing any existing note. An empty TEXT removes the note.`,
		Example: `  weir run note 12 "first run with the new data"`,
		Args:    cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			note := strings.Join(args[1:], " ")
			return labelRun(cmd, &weirv1.LabelRunRequest{Run: args[0], Note: &note})
		},
	}
}

func labelRun(cmd *cobra.Command, request *weirv1.LabelRunRequest) error {
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		request.RequestId = cmdline.NewRequestID()
		response, err := client.LabelRun(ctx, request)
		if err != nil {
			return err
		}
		printLabels(cmd.OutOrStdout(), response.GetRun().GetTags(), response.GetRun().GetNote())
		return nil
	})
}

// printLabels shows what people say of a run, if they do.
func printLabels(w io.Writer, tags map[string]string, note string) {
	if text := tagText(tags); text != "" {
		fmt.Fprintf(w, "tags      %s\n", text)
	}
	if note != "" {
		fmt.Fprintf(w, "note      %s\n", output.OneLine(note))
	}
}

func parseTags(texts []string) (map[string]string, error) {
	tags := make(map[string]string)
	for _, text := range texts {
		name, value, ok := strings.Cut(text, "=")
		if !ok || name == "" {
			return nil, exitcode.Usagef("tag %q: invalid format; use name=value", text)
		}
		tags[name] = value
	}
	return tags, nil
}

func tagText(tags map[string]string) string {
	texts := make([]string, 0, len(tags))
	for _, name := range slices.Sorted(maps.Keys(tags)) {
		if strings.HasPrefix(name, "mlflow.") { // What its client tells itself.
			continue
		}
		texts = append(texts, output.Excerpt(name+"="+tags[name]))
	}
	return strings.Join(texts, " ")
}
