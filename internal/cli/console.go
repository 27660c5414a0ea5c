package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"time"

	"github.com/pkg/browser"
	"github.com/spf13/cobra"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

func newConsoleCommand() *cobra.Command {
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
	c, err := loadContext()
	if err != nil {
		return err
	}
	var address string
	if err := c.with(cmd.Context(), func(ctx context.Context, client weirv1.ControlClient) error {
		address, err = c.consoleAddress(ctx, client)
		return err
	}); err != nil {
		return err
	}
	if _, err := fmt.Fprintln(cmd.OutOrStdout(), address); err != nil || !opts.open {
		return err
	}
	browser.Stdout, browser.Stderr = io.Discard, io.Discard // What the browser itself has to say concerns nobody here.
	if err := browser.OpenURL(address); err != nil {
		return fmt.Errorf("cannot start a browser; open the URL manually")
	}
	return nil
}

// consoleAddress returns where a browser is let into the console, once.
func (c clusterContext) consoleAddress(ctx context.Context, client weirv1.ControlClient) (string, error) {
	login, err := client.CreateLogin(ctx, &weirv1.CreateLoginRequest{})
	if err != nil {
		return "", err
	}
	return gatewayURL(c.firstThatListens(ctx), true) + "/login?code=" + url.QueryEscape(login.GetCode()), nil
}

// firstThatListens returns the address of a coordinator. Any of them has the console.
func (c clusterContext) firstThatListens(ctx context.Context) string {
	dialer := net.Dialer{Timeout: 2 * time.Second}
	for _, address := range c.Addresses {
		if connection, err := dialer.DialContext(ctx, "tcp", address); err == nil {
			connection.Close()
			return address
		}
	}
	return c.Addresses[0]
}
