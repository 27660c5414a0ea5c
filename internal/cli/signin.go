package cli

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

	"github.com/weir-ml/weir/coordinator/console"
	"github.com/weir-ml/weir/internal/security/pki"
)

// takePause is the time between two questions whether the browser has let this terminal in.
const takePause = time.Second

// signIn gets a token by a browser, which may be on another machine. authority is that of the cluster, if it is known.
func signIn(cmd *cobra.Command, address string, authority pki.Digest) (token string, err error) {
	ctx, out := cmd.Context(), cmd.ErrOrStderr()
	ask, err := stranger(cmd, address, authority)
	if err != nil {
		return "", err
	}
	here, _ := os.Hostname() // an empty name is one, too
	var waiting console.Waiting
	if err := ask(ctx, console.OpenPath, map[string]string{"Host": here}, &waiting); err != nil {
		return "", err
	}
	fmt.Fprintf(out, "Open this URL in a browser and approve the login with the code %s:\n\n  %s\n\n", waiting.Code, waiting.Page)
	if os.Getenv("SSH_CONNECTION") == "" && isTerminal(cmd.InOrStdin()) {
		browser.Stdout, browser.Stderr = io.Discard, io.Discard // What the browser itself has to say concerns nobody here.
		_ = browser.OpenURL(waiting.Page)                       // The address stands above.
	}
	ticker := time.NewTicker(takePause)
	defer ticker.Stop()
	for {
		var taken struct{ Token string }
		if err := ask(ctx, console.TakePath, map[string]string{"Key": waiting.Key}, &taken); err != nil || taken.Token != "" {
			return taken.Token, err
		}
		select {
		case <-ctx.Done():
			return "", context.Cause(ctx)
		case <-ticker.C:
		}
	}
}

// asking sends a question as JSON to a path of a coordinator.
type asking func(ctx context.Context, path string, question, answer any) error

// stranger returns how to ask a coordinator without a token. It makes sure that it is the right one.
func stranger(cmd *cobra.Command, address string, authority pki.Digest) (asking, error) {
	transport, scheme := &http.Transport{}, "https"
	defer transport.CloseIdleConnections()
	conn, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(cmd.Context(), "tcp", address)
	if err != nil {
		return nil, wrapExit(exitUnreachable, fmt.Errorf("cannot reach a coordinator at %s", address))
	}
	near := pki.ThisMachine(conn)
	conn.Close() // It has told what it shall.
	if near {
		scheme = "http"
	} else {
		known := false
		if authority == "" {
			if authority, known, err = pki.Meet(cmd.Context(), address); err != nil {
				return nil, err
			}
			if !known {
				if err := compare(cmd, address, authority); err != nil {
					return nil, err
				}
			}
		}
		if !known {
			transport.DialTLSContext = func(ctx context.Context, _, address string) (net.Conn, error) {
				return pki.Dialer{Keys: pki.NewKeyring(pki.Pins{authority}, nil), Protocols: []string{"http/1.1"}}.Connect(ctx, address)
			}
		}
	}
	client := &http.Client{Transport: transport, Timeout: 20 * time.Second}
	return func(ctx context.Context, path string, question, answer any) error {
		content, err := json.Marshal(question)
		if err != nil {
			return err
		}
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, scheme+"://"+address+path, bytes.NewReader(content))
		if err != nil {
			return err
		}
		response, err := client.Do(request)
		if err != nil {
			return wrapExit(exitUnreachable, err)
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			var failure struct{ Error string }
			if err := json.NewDecoder(response.Body).Decode(&failure); err != nil || failure.Error == "" {
				return fmt.Errorf("coordinator returned HTTP %s", response.Status)
			}
			return fmt.Errorf("%s", failure.Error)
		}
		return json.NewDecoder(response.Body).Decode(answer)
	}, nil
}

// compare lets a person say whether this is the right cluster: nobody else can know it at the first time.
func compare(cmd *cobra.Command, address string, authority pki.Digest) error {
	if !isTerminal(cmd.InOrStdin()) {
		return usageError("cannot verify the cluster at %s; if its key is %s, run 'weir login %[2]s@%[1]s'", address, authority)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "The identity of the cluster at %s is not verified. Its key is\n\n  %s\n\nAny logged-in user can confirm the key with 'weir whoami'. Trust this cluster? [y/N] ", address, authority)
	answer, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	if err != nil || !strings.HasPrefix(strings.ToLower(strings.TrimSpace(answer)), "y") {
		return usageError("login canceled; no credentials were sent to the cluster")
	}
	return nil
}
