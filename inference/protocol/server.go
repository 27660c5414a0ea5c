package protocol

import (
	"encoding/json"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	inferencev2 "github.com/weir-ml/weir/api/inference/v2"
)

// Server handles the requests that name no model, except for statistics. Gateways and serving processes both use it.
type Server struct {
	// Version is the program version.
	Version string
	// Ready returns nil if requests can be served, and otherwise the reason.
	Ready func() error
	// Models returns the available versions, sorted by name.
	Models func() []ModelState
}

// ModelState is an entry of the model repository index.
type ModelState struct {
	Name    string `json:"name"`
	Version string `json:"version"`
	State   string `json:"state"` // StateReady or StateLoading
	Reason  string `json:"reason"`
}

// States of a version.
const (
	StateReady   = "READY"
	StateLoading = "LOADING"
)

// extensions lists the protocol extensions that are fully implemented. It omits model_repository, of which only the index
// is implemented, because deployments decide what is loaded.
var extensions = []string{"binary_tensor_data", "classification", "model_configuration", "statistics"}

// Handle responds to a request without a deployment. Any error is either from Ready or a *StatusError.
func (s *Server) Handle(r *Request) (*Answer, error) {
	if isModelControl(r) {
		return nil, Errorf(codeNotImplemented,
			"model repository: load and unload are not supported; use 'weir deploy' and 'weir deployment rm'")
	}
	if r.Protocol == GRPC {
		return s.handleGRPC(r)
	}
	want, value := methodGet, any(nil)
	switch r.Path {
	case "":
		value = struct {
			Name       string   `json:"name"`
			Version    string   `json:"version"`
			Extensions []string `json:"extensions"`
		}{Platform, s.Version, extensions}
	case "health/live":
		value = map[string]bool{"live": true}
	case "health/ready":
		if err := s.Ready(); err != nil {
			return nil, err
		}
		value = map[string]bool{"live": true, "ready": true}
	case "repository/index":
		var request struct{ Ready bool }
		_ = json.Unmarshal(r.Body, &request) // An empty or invalid body lists all models.
		want, value = methodPost, s.index(request.Ready)
	case ":models": // V1 protocol
		names := []string{}
		for _, m := range s.Models() {
			names = append(names, m.Name)
		}
		value = map[string][]string{"models": slices.Compact(names)}
	default:
		return nil, NoEndpoint(r.Place())
	}
	if statusErr := r.CheckMethod(want); statusErr != nil {
		return statusErr, nil
	}
	return JSONResponse(value), nil
}

// isModelControl reports whether r asks to load or unload a model.
func isModelControl(r *Request) bool {
	if r.Protocol == GRPC {
		return r.Path == "RepositoryModelLoad" || r.Path == "RepositoryModelUnload"
	}
	return strings.HasPrefix(r.Path, "repository/models/")
}

func (s *Server) handleGRPC(r *Request) (*Answer, error) {
	switch r.Path {
	case "ServerLive":
		return ProtoResponse(&inferencev2.ServerLiveResponse{Live: true}), nil
	case "ServerReady":
		return ProtoResponse(&inferencev2.ServerReadyResponse{Ready: s.Ready() == nil}), nil
	case "ServerMetadata":
		return ProtoResponse(&inferencev2.ServerMetadataResponse{Name: Platform, Version: s.Version, Extensions: extensions}), nil
	case "RepositoryIndex":
		request := new(inferencev2.RepositoryIndexRequest)
		if err := proto.Unmarshal(r.Body, request); err != nil {
			return nil, Errorf(codeBadRequest, "invalid message: %v", err)
		}
		list := new(inferencev2.RepositoryIndexResponse)
		for _, m := range s.index(request.GetReady()) {
			list.Models = append(list.Models, &inferencev2.RepositoryIndexResponse_ModelIndex{
				Name: m.Name, Version: m.Version, State: m.State, Reason: m.Reason,
			})
		}
		return ProtoResponse(list), nil
	}
	return nil, Errorf(codeNotImplemented, "unknown method %s", r.Path)
}

// index lists all versions, or only the ready ones.
func (s *Server) index(ready bool) []ModelState {
	list := []ModelState{}
	for _, m := range s.Models() {
		if !ready || m.State == StateReady {
			list = append(list, m)
		}
	}
	return list
}

const (
	methodGet  = "GET"
	methodHead = "HEAD"
	methodPost = "POST"
)

// CheckMethod returns a 405 response unless the request's HTTP method is want. HEAD counts as GET.
func (r *Request) CheckMethod(want string) *Answer {
	if r.Method == want || (r.Method == methodHead && want == methodGet) {
		return nil
	}
	response := Errorf(codeMethodNotAllowed, "%s requires %s, got %s", r.Place(), want, r.Method).Response()
	response.Allow = want
	return response
}
