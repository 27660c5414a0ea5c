package login

import (
	"context"
	"net"
	"net/url"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// ConsoleURL returns where a browser is let into the console, once.
func (c Cluster) ConsoleURL(ctx context.Context, client weirv1.ControlClient) (string, error) {
	login, err := client.CreateLogin(ctx, &weirv1.CreateLoginRequest{})
	if err != nil {
		return "", err
	}
	return BaseURL(c.firstListening(ctx), true) + "/login?code=" + url.QueryEscape(login.GetCode()), nil
}

// firstListening returns the address of a coordinator. Any of them has the console.
func (c Cluster) firstListening(ctx context.Context) string {
	dialer := net.Dialer{Timeout: 2 * time.Second}
	for _, address := range c.Addresses {
		if connection, err := dialer.DialContext(ctx, "tcp", address); err == nil {
			connection.Close()
			return address
		}
	}
	return c.Addresses[0]
}

// BaseURL returns where people ask a gateway. On its own machine it takes requests in clear.
func BaseURL(address string, closed bool) string {
	host, _, _ := net.SplitHostPort(address)
	if ip := net.ParseIP(host); closed && (ip == nil || !ip.IsLoopback()) {
		return "https://" + address
	}
	return "http://" + address
}
