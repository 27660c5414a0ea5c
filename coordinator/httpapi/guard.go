package httpapi

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// Guard rejects requests with an unknown Host or a foreign Origin. This prevents DNS rebinding, in which a page points
// its own host name at loopback so that the browser treats the API as same-origin.
func Guard(hosts []string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := hostname(r.Host)
		if _, err := netip.ParseAddr(host); err != nil && host != "localhost" && !slices.Contains(hosts, host) {
			WriteError(w, http.StatusMisdirectedRequest, "misdirected", fmt.Sprintf("unknown host name %q; use the coordinator's IP address, or add the name to its --hostnames", host))
			return
		}
		if origin := r.Header.Get("Origin"); origin != "" {
			if page, err := url.Parse(origin); err != nil || !strings.EqualFold(page.Host, r.Host) {
				WriteError(w, http.StatusForbidden, "permission_denied", fmt.Sprintf("cross-origin request from %s is not allowed", origin))
				return
			}
		}
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-store")
		next.ServeHTTP(w, r)
	})
}

// hostname returns the lowercase host of host:port.
func hostname(hostport string) string {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		host = strings.Trim(hostport, "[]")
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}
