package access

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-ml/weir/cmd/weir/internal/cli/output"
	"github.com/weir-ml/weir/coordinator/httpapi"
	"github.com/weir-ml/weir/internal/control"
	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/security/login"
	"github.com/weir-ml/weir/internal/security/pki"
)

// NewAPICommand returns the command 'weir api'.
func NewAPICommand() *cobra.Command {
	var opts apiOptions
	cmd := &cobra.Command{
		Use:   "api [METHOD] PATH",
		Short: "Send a request to the HTTP API",
		Long: `Send a request to the cluster's HTTP API and print the response. The method defaults to
GET, or to POST if there is a body. PATH is relative to ` + httpapi.Prefix + `.

Other HTTP clients authenticate with the header "Authorization: Bearer TOKEN"; --token
prints your token. Clients that are not on a coordinator's machine must use https:// and
trust the CA certificate that --certificate prints. See docs/guides/http-api.md.`,
		Example: `  weir api /runs?limit=5
  weir api POST /runs/7/cancel
  weir api /runs/7/events
  curl -H "Authorization: Bearer $(weir api --token)" http://127.0.0.1:7070/api/v1/runs
  weir api --certificate > weir.pem
  curl --cacert weir.pem -H "Authorization: Bearer $(weir api --token)" https://10.0.0.1:7070/api/v1/runs`,
		Args: cobra.MaximumNArgs(2),
		RunE: opts.run,
	}
	cmd.Flags().StringVarP(&opts.body, "data", "d", "", "request body as a JSON object; @FILE reads it from a file, @- from standard input")
	cmd.Flags().BoolVar(&opts.showToken, "token", false, "print your API token and exit")
	cmd.Flags().BoolVar(&opts.showCertificate, "certificate", false, "print the cluster's CA certificate in PEM format and exit")
	return cmd
}

type apiOptions struct {
	body                       string
	showToken, showCertificate bool
}

func (opts *apiOptions) run(cmd *cobra.Command, args []string) error {
	c, err := login.Load()
	if err != nil {
		return err
	}
	if opts.showToken {
		if c.Token == "" {
			return login.UnreachableError(c)
		}
		return output.Println(cmd.OutOrStdout(), c.Token)
	}
	if opts.showCertificate {
		return printCACertificate(cmd.Context(), c, cmd.OutOrStdout())
	}
	if len(args) == 0 {
		return exitcode.Usagef("missing PATH; for example, run 'weir api /runs'")
	}
	method := http.MethodGet
	if opts.body != "" {
		method = http.MethodPost
	}
	if len(args) == 2 {
		method = strings.ToUpper(args[0])
	}
	content, err := readBody(cmd, opts.body)
	if err != nil {
		return err
	}
	return callAPI(cmd.Context(), c, method, args[len(args)-1], content, cmd.OutOrStdout())
}

// printCACertificate prints the cluster's CA certificate, as presented by the first reachable coordinator.
func printCACertificate(ctx context.Context, c login.Cluster, out io.Writer) error {
	dialer := pki.Dialer{Keys: pki.KeyringOf(c.Token), Protocols: []string{"http/1.1"}, AlwaysTLS: true}
	err := login.UnreachableError(c)
	for _, address := range c.Addresses {
		var conn net.Conn
		if conn, err = dialer.Connect(ctx, address); err != nil {
			continue
		}
		defer conn.Close()
		chain := conn.(*tls.Conn).ConnectionState().PeerCertificates
		for _, authority := range chain[1:] {
			if err := pem.Encode(out, &pem.Block{Type: "CERTIFICATE", Bytes: authority.Raw}); err != nil {
				return err
			}
		}
		return nil
	}
	return err
}

// readBody resolves the --data argument as curl does: a literal, @FILE or @-.
func readBody(cmd *cobra.Command, argument string) (string, error) {
	name, isFile := strings.CutPrefix(argument, "@")
	if !isFile {
		return argument, nil
	}
	if name == "-" {
		content, err := io.ReadAll(cmd.InOrStdin())
		return string(content), err
	}
	content, err := os.ReadFile(name)
	return string(content), err
}

// callAPI sends the request to the first reachable coordinator, which forwards it to the leader.
func callAPI(ctx context.Context, c login.Cluster, method, path, body string, out io.Writer) error {
	path = "/" + strings.TrimPrefix(strings.TrimPrefix(path, httpapi.Prefix), "/")
	dialer := pki.Dialer{Keys: pki.KeyringOf(c.Token), Protocols: []string{"http/1.1"}, Dial: func(ctx context.Context, address string) (net.Conn, error) {
		return (&net.Dialer{Timeout: 2 * time.Second}).DialContext(ctx, "tcp", address)
	}}
	// The dialer handles TLS, so the URL uses the http scheme.
	client := http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return dialer.Connect(ctx, address)
	}}}
	defer client.CloseIdleConnections()
	for _, address := range c.Addresses {
		request, err := http.NewRequestWithContext(ctx, method, "http://"+address+httpapi.Prefix+path, strings.NewReader(body))
		if err != nil {
			return exitcode.Usagef("%w", err)
		}
		request.Header.Set("Authorization", "Bearer "+c.Token)
		response, err := client.Do(request)
		if err != nil {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if errors.Is(err, pki.ErrUntrusted) {
				return exitcode.Wrap(exitcode.Unreachable, &control.WrongClusterError{Addresses: []string{address}})
			}
			continue
		}
		defer response.Body.Close()
		return printResponse(response, out)
	}
	return login.UnreachableError(c)
}

// printResponse prints a JSON response indented, and streams any other response unchanged.
func printResponse(response *http.Response, out io.Writer) error {
	if response.StatusCode != http.StatusOK {
		var failure struct{ Error string }
		if err := json.NewDecoder(response.Body).Decode(&failure); err != nil || failure.Error == "" {
			return fmt.Errorf("coordinator returned HTTP %s", response.Status)
		}
		code := exitcode.Failed
		if response.StatusCode == http.StatusBadRequest || response.StatusCode == http.StatusNotFound {
			code = exitcode.Usage
		}
		return exitcode.Wrap(code, fmt.Errorf("%s", failure.Error))
	}
	if !strings.HasPrefix(response.Header.Get("Content-Type"), "application/json") {
		_, err := io.Copy(out, response.Body)
		return err
	}
	var value json.RawMessage
	if err := json.NewDecoder(response.Body).Decode(&value); err != nil {
		return err
	}
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	return encoder.Encode(value)
}
