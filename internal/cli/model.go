package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/internal/apijson"
	"github.com/weir-ml/weir/internal/humanize"
)

func newModelCommand() *cobra.Command {
	list := func(ctx context.Context, client weirv1.ControlClient, _ []string) (listing, error) {
		response, err := client.ListModels(ctx, &weirv1.ListModelsRequest{})
		return listModels(response.GetVersions(), short), err
	}
	var format outputFormat
	show := &cobra.Command{
		Use:   "show MODEL[@VERSION]",
		Short: "Show a model's versions, full digests and signature",
		Long: `Show the versions of a model, its signature (inputs and outputs) and an example request.
The signature is shown for the specified version (default: the latest). Inputs are
listed in the order that 'weir predict' expects. Classes are listed in the same order as
in the output.`,
		Example: `  weir model show digits
  weir model show digits@champion -o json`,
		Args: cobra.ExactArgs(1),
		RunE: connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
			return showModel(ctx, client, args[0], format, cmd.OutOrStdout())
		}),
	}
	addListFlag(show, &format)
	return newGroupCommand("model", "Manage the model registry", addExamples(newListCommand("ls", "List all model versions", cobra.NoArgs, list), "weir model ls", "weir model ls -o wide"), show,
		newModelPushCommand(), newModelPullCommand(), namedModels.aliasCommand(), namedModels.shareCommand(), namedModels.removeCommand())
}

func listModels(versions []*weirv1.ModelVersion, digest func(string) string) listing {
	l := listing{
		value: messages(versions), empty: "no models in the registry; add one with an 'export' step or 'weir model push'",
		head: []string{"MODEL", "VERSION", "ALIASES", "SERVED BY", "DIGEST", "CREATED", "DERIVED FROM", "USED BY RUNS", "RUN", "STEP", "FILES"}, narrow: 8,
	}
	for _, v := range versions {
		l.rows = append(l.rows, []string{
			v.GetModel(), strconv.FormatUint(v.GetVersion(), 10), commas(v.GetAliases()), some(v.GetDeployments()),
			digest(v.GetDigest()), formatAge(v.GetCreatedAt(), time.Now()), madeFrom(v.GetLineage()), usedBy(v.GetLineage()), v.GetRunId(), v.GetStep(), v.GetPrefix(),
		})
	}
	return l
}

// showModel shows the versions of a model, and what the newest one takes, or the one that is named as in flats@2 or flats@champion.
func showModel(ctx context.Context, client weirv1.ControlClient, name string, format outputFormat, out io.Writer) error {
	response, err := client.ListModels(ctx, &weirv1.ListModelsRequest{})
	if err != nil {
		return err
	}
	name, wanted, _ := strings.Cut(name, "@")
	var versions []*weirv1.ModelVersion
	var names []string
	for _, v := range response.GetVersions() {
		if names = append(names, v.GetModel()); v.GetModel() == name {
			versions = append(versions, v)
		}
	}
	l := listModels(versions, strings.Clone)
	if len(names) == 0 {
		return l.write(out, format)
	}
	if len(versions) == 0 {
		return unknownName("model", name, names)
	}
	version := slices.MaxFunc(versions, func(a, b *weirv1.ModelVersion) int { return int(a.GetVersion()) - int(b.GetVersion()) })
	if wanted != "" {
		i := slices.IndexFunc(versions, func(v *weirv1.ModelVersion) bool {
			return strconv.FormatUint(v.GetVersion(), 10) == wanted || slices.Contains(v.GetAliases(), wanted)
		})
		if i < 0 {
			return usageError("model %s: version %q not found; list the versions with 'weir model show %s'", name, wanted, name)
		}
		version = versions[i]
	}
	asked, err := askedName(ctx, client, version)
	if err != nil {
		return err
	}
	description, unknown := client.DescribeModel(ctx, &weirv1.DescribeModelRequest{Model: asked})
	described := apijson.Value(version).(map[string]any)
	if unknown != nil {
		described["signature_error"] = rpcError(unknown).Error()
	} else {
		takes := signatureOf(description)
		described["inputs"], described["outputs"] = takes.Inputs, takes.Outputs
		if takes.Classes != nil {
			described["classes"] = takes.Classes
		}
	}
	l.value.([]any)[slices.Index(versions, version)] = described
	if err := l.write(out, format); err != nil || format != "text" && format != "" {
		return err
	}
	if unknown != nil {
		_, err := fmt.Fprintf(out, "\ncannot read the signature of version %d: %v\n", version.GetVersion(), rpcError(unknown))
		return err
	}
	return printTakes(out, description, asked)
}

// unknownName says which names there are.
func unknownName(what, name string, names []string) error {
	slices.Sort(names)
	names = slices.Compact(names)
	hint := ""
	if best := humanize.Closest(name, names); best != "" {
		hint = fmt.Sprintf(" (did you mean %q?)", best)
	}
	return usageError("%s %q not found%s; available: %s", what, name, hint, strings.Join(names, ", "))
}
