package console

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/httpapi"
	"github.com/weir-ml/weir/internal/control"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// Paths of the device login flow: the CLI shows a code, and a signed-in browser confirms it. The CLI calls the first
// two.
const (
	OpenPath     = "/login/terminal/open"
	TakePath     = "/login/terminal/take"
	terminalPath = "/login/terminal"
)

// DeviceLogin is the response to a CLI that starts a login.
type DeviceLogin struct {
	// Code is shown to the user, and Page is the URL at which a browser confirms it.
	Code, Page string
	// Key is the secret with which the CLI fetches its token.
	Key     string
	Expires time.Time
}

func (s *server) openTerminal(w http.ResponseWriter, r *http.Request) {
	var request struct{ Host string }
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxFormBytes)).Decode(&request); err != nil {
		httpapi.WriteError(w, http.StatusBadRequest, "invalid_argument", err.Error())
		return
	}
	response, err := weirv1.NewControlClient(s.Leader).OpenTerminal(s.asCoordinator(r.Context()), &weirv1.OpenTerminalRequest{Host: request.Host})
	writeTerminalResponse(w, err, DeviceLogin{
		Code: response.GetCode(), Key: response.GetKey(), Expires: response.GetExpiresAt().AsTime(),
		Page: s.externalURL(r, terminalPath) + "?code=" + url.QueryEscape(response.GetCode()),
	})
}

func (s *server) takeTerminal(w http.ResponseWriter, r *http.Request) {
	var request struct{ Key string }
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxFormBytes)).Decode(&request); err != nil {
		httpapi.WriteError(w, http.StatusBadRequest, "invalid_argument", err.Error())
		return
	}
	response, err := weirv1.NewControlClient(s.Leader).TakeTerminal(s.asCoordinator(r.Context()), &weirv1.TakeTerminalRequest{Key: request.Key})
	writeTerminalResponse(w, err, struct{ Token string }{response.GetToken()})
}

func writeTerminalResponse(w http.ResponseWriter, err error, response any) {
	if err != nil {
		httpapi.WriteError(w, http.StatusServiceUnavailable, "refused", status.Convert(err).Message())
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(response) // fails only if the client disconnected
}

// asBrowser returns a context for calls on behalf of a session's user.
func (s *server) asBrowser(ctx context.Context, sess session) context.Context {
	return metadata.AppendToOutgoingContext(ctx, control.AuthorizationKey, s.authorization(sess))
}

// showTerminal asks the signed-in user to confirm a CLI login.
func (s *server) showTerminal(w http.ResponseWriter, r *http.Request) { s.handleTerminal(w, r, true) }

func (s *server) admitTerminal(w http.ResponseWriter, r *http.Request) { s.handleTerminal(w, r, false) }

func (s *server) handleTerminal(w http.ResponseWriter, r *http.Request, confirm bool) {
	r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
	code := r.FormValue("code")
	sess, loggedIn := s.signer.fromRequest(r)
	if !loggedIn {
		http.Redirect(w, r, "/login?to="+url.QueryEscape(terminalPath+"?code="+url.QueryEscape(code)), http.StatusSeeOther)
		return
	}
	response, err := weirv1.NewControlClient(s.Leader).AdmitTerminal(s.asBrowser(r.Context(), sess), &weirv1.AdmitTerminalRequest{Code: code, Ask: confirm})
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	if err != nil {
		w.WriteHeader(http.StatusForbidden)
	}
	// Writing fails only if the client disconnected.
	_ = pages.ExecuteTemplate(w, "terminal.html",
		map[string]any{"Problem": stripStatus(err), "Done": !confirm, "Where": response.GetHost(), "Code": code, "User": sess.user})
}
