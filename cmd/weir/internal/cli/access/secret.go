package access

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/cmdline"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/internal/security/login"
)

// NewSecretCommand returns the command 'weir secret'.
func NewSecretCommand() *cobra.Command {
	list := func(ctx context.Context, client weirv1.ControlClient, _ []string) (output.List, error) {
		response, err := client.ListSecrets(ctx, &weirv1.ListSecretsRequest{})
		return listSecrets(response.GetSecrets()), err
	}
	return cmdline.NewGroup("secret", "Manage your team's secrets, such as API keys and passwords",
		newSetSecretCommand(),
		cmdline.WithExamples(cmdline.NewList("ls", "List the names of your team's secrets", cobra.NoArgs, list), "weir secret ls"),
		&cobra.Command{
			Use:     "rm NAME",
			Short:   "Remove a secret; steps that reference it will fail",
			Example: "  weir secret rm HF_TOKEN",
			Args:    cobra.ExactArgs(1),
			RunE: cmdline.Connected(func(ctx context.Context, cmd *cobra.Command, client weirv1.ControlClient, args []string) error {
				if _, err := client.RemoveSecret(ctx, &weirv1.RemoveSecretRequest{Name: args[0]}); err != nil {
					return err
				}
				return output.Printf(cmd.OutOrStdout(), "removed secret %s\n", args[0])
			}),
		})
}

func listSecrets(secrets []*weirv1.Secret) output.List {
	l := output.List{
		Value: output.Messages(secrets), EmptyMessage: "no secrets; create one with 'weir secret set NAME'",
		Header: []string{"SECRET", "CHANGED", "BY", "STATE"},
	}
	for _, s := range secrets {
		state := "stored"
		if s.GetLost() {
			state = "lost; set it again"
		}
		l.Rows = append(l.Rows, []string{s.GetName(), output.Age(s.GetChangedAt(), time.Now()), s.GetChangedBy(), state})
	}
	return l
}

func newSetSecretCommand() *cobra.Command {
	var opts setSecretOptions
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Create or update a secret",
		Long: `Store a secret for your team, such as the API key of another service. Steps that list the
secret receive it as an environment variable:

  steps:
    fetch:
      operator: command
      secrets: [HF_TOKEN]
      with: {command: [python3, fetch.py]}

The value is read from --file, standard input or a prompt, and a trailing newline is removed.
It is stored encrypted, is never displayed, and is masked as *** in logs.`,
		Example: `  weir secret set HF_TOKEN
  weir secret set GCP_KEY --file key.json
  pass show hugging-face | weir secret set HF_TOKEN`,
		Args: cobra.ExactArgs(1),
		RunE: opts.run,
	}
	cmd.Flags().StringVar(&opts.file, "file", "", "read the value from this file")
	return cmd
}

type setSecretOptions struct{ file string }

func (opts *setSecretOptions) run(cmd *cobra.Command, args []string) error {
	value, err := readSecret(cmd, args[0], opts.file)
	if err != nil {
		return err
	}
	return login.WithCluster(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		response, err := client.SetSecret(ctx, &weirv1.SetSecretRequest{Name: args[0], Value: value})
		if err != nil {
			return err
		}
		outcome := "was created"
		if response.GetReplaced() {
			outcome = "was updated"
		}
		return output.Printf(cmd.OutOrStdout(), "secret %s %s; use it in a step with 'secrets: [%[1]s]'\n", args[0], outcome)
	})
}

// maxSecretInput limits how much is read from standard input. It is above the size of any valid secret.
const maxSecretInput = 1 << 20

// readSecret reads a value from a file, a prompt or standard input. Secrets are never passed as arguments, which all
// users of the machine can see.
func readSecret(cmd *cobra.Command, name, file string) (value []byte, err error) {
	input, isFile := cmd.InOrStdin().(*os.File)
	switch {
	case file != "":
		value, err = os.ReadFile(file)
	case isFile && term.IsTerminal(int(input.Fd())):
		fmt.Fprintf(cmd.ErrOrStderr(), "Value of %s (input is hidden): ", name)
		value, err = term.ReadPassword(int(input.Fd()))
		fmt.Fprintln(cmd.ErrOrStderr())
	default:
		value, err = io.ReadAll(io.LimitReader(cmd.InOrStdin(), maxSecretInput))
	}
	if err != nil {
		return nil, fmt.Errorf("read the value of %s: %w", name, err)
	}
	value = bytes.TrimSuffix(bytes.TrimSuffix(value, []byte("\n")), []byte("\r"))
	if len(value) == 0 {
		return nil, errors.New("the value is empty; type it at the prompt, pass --file, or pipe it to standard input")
	}
	return value, nil
}
