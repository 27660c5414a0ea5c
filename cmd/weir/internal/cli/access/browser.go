package access

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/pkg/browser"
	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/coordinator/console"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/security/pki"
	"github.com/weir-ml/weir/internal/wait"
)

// NewConsoleCommand returns the command 'weir console'.
func NewConsoleCommand() *cobra.Command {
	var opts consoleOptions
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Print a login link for the web console",
		Long: `Print a URL that logs one browser in to the web console. The link works once and expires
after an hour. The browser session lasts a week.`,
		Example: `  weir console --open

  # For a remote cluster, forward the port first
  ssh -L 7070:127.0.0.1:7070 HOST`,
		Args: cobra.NoArgs,
		RunE: opts.run,
	}
	cmd.Flags().BoolVar(&opts.open, "open", false, "also open the link in the default browser")
	return cmd
}

type consoleOptions struct{ open bool }

func (opts *consoleOptions) run(cmd *cobra.Command, _ []string) error {
	c, err := login.Load()
	if err != nil {
		return err
	}
	var address string
	if err := c.With(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		address, err = c.ConsoleURL(ctx, client)
		return err
	}); err != nil {
		return err
	}
	if _, err := fmt.Fprintln(cmd.OutOrStdout(), address); err != nil || !opts.open {
		return err
	}
	browser.Stdout, browser.Stderr = io.Discard, io.Discard
	if err := browser.OpenURL(address); err != nil {
		return fmt.Errorf("cannot start a browser; open the URL manually")
	}
	return nil
}

// loginPollInterval is the interval between checks whether the login was approved in the browser.
const loginPollInterval = time.Second

// browserLogin obtains a token through a browser, which may run on another machine. authority is the digest of the
// cluster's CA, or empty if it is unknown.
func browserLogin(cmd *cobra.Command, address string, authority pki.Digest) (token string, err error) {
	ctx, out := cmd.Context(), cmd.ErrOrStderr()
	post, err := newAnonymousPoster(cmd, address, authority)
	if err != nil {
		return "", err
	}
	hostname, _ := os.Hostname() // The name is only a label and may be empty.
	var pending console.DeviceLogin
	if err := post(ctx, console.OpenPath, map[string]string{"Host": hostname}, &pending); err != nil {
		return "", err
	}
	fmt.Fprintf(out, "Open this URL in a browser and approve the login with the code %s:\n\n  %s\n\n", pending.Code, pending.Page)
	if os.Getenv("SSH_CONNECTION") == "" && output.IsTerminal(cmd.InOrStdin()) {
		browser.Stdout, browser.Stderr = io.Discard, io.Discard
		_ = browser.OpenURL(pending.Page) // On failure, the user opens the printed URL.
	}
	ticks := time.Tick(loginPollInterval)
	for {
		var result struct{ Token string }
		if err := post(ctx, console.TakePath, map[string]string{"Key": pending.Key}, &result); err != nil || result.Token != "" {
			return result.Token, err
		}
		if !wait.Tick(ctx, ticks) {
			return "", context.Cause(ctx)
		}
	}
}

// postFunc posts a JSON request to a path on a coordinator and decodes the response.
type postFunc func(ctx context.Context, path string, in, out any) error

// newAnonymousPoster returns a postFunc that needs no token. It uses plain HTTP for a coordinator on this machine.
// Otherwise it verifies the server by authority, by the system's roots, or by asking the user to confirm the key.
func newAnonymousPoster(cmd *cobra.Command, address string, authority pki.Digest) (postFunc, error) {
	transport, scheme := &http.Transport{}, "https"
	defer transport.CloseIdleConnections()
	conn, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(cmd.Context(), "tcp", address)
	if err != nil {
		return nil, exitcode.Wrap(exitcode.Unreachable, fmt.Errorf("cannot reach a coordinator at %s", address))
	}
	local := pki.IsLocal(conn)
	conn.Close() // It was needed only to check the address.
	if local {
		scheme = "http"
	} else {
		trusted := false
		if authority == "" {
			if authority, trusted, err = pki.FetchAuthority(cmd.Context(), address); err != nil {
				return nil, err
			}
			if !trusted {
				if err := confirmClusterKey(cmd, address, authority); err != nil {
					return nil, err
				}
			}
		}
		if !trusted {
			transport.DialTLSContext = func(ctx context.Context, _, address string) (net.Conn, error) {
				return pki.Dialer{Keys: pki.NewKeyring(pki.Pins{authority}, nil), Protocols: []string{"http/1.1"}}.Connect(ctx, address)
			}
		}
	}
	client := &http.Client{Transport: transport, Timeout: 20 * time.Second}
	return func(ctx context.Context, path string, in, out any) error {
		content, err := json.Marshal(in)
		if err != nil {
			return err
		}
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, scheme+"://"+address+path, bytes.NewReader(content))
		if err != nil {
			return err
		}
		response, err := client.Do(request)
		if err != nil {
			return exitcode.Wrap(exitcode.Unreachable, err)
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			var failure struct{ Error string }
			if err := json.NewDecoder(response.Body).Decode(&failure); err != nil || failure.Error == "" {
				return fmt.Errorf("coordinator returned HTTP %s", response.Status)
			}
			return fmt.Errorf("%s", failure.Error)
		}
		return json.NewDecoder(response.Body).Decode(out)
	}, nil
}

// confirmClusterKey asks the user to confirm the key of an unknown cluster (trust on first use).
func confirmClusterKey(cmd *cobra.Command, address string, authority pki.Digest) error {
	if !output.IsTerminal(cmd.InOrStdin()) {
		return exitcode.Usagef("cannot verify the cluster at %s; if its key is %s, run 'weir login %[2]s@%[1]s'", address, authority)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "The identity of the cluster at %s is not verified. Its key is\n\n  %s\n\n"+
		"Any logged-in user can confirm the key with 'weir whoami'. Trust this cluster? [y/N] ", address, authority)
	answer, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	if err != nil || !strings.HasPrefix(strings.ToLower(strings.TrimSpace(answer)), "y") {
		return exitcode.Usagef("login canceled; no credentials were sent to the cluster")
	}
	return nil
}
