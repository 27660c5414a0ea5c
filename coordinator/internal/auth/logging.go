package auth

import (
	"crypto/hmac"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/state"
	"github.com/weir-ml/weir/state/stateview"
)

// loggingMethods lists the methods that the MLflow proxy uses, which are the only ones that a command's MLflow token may
// call. The handlers of Track and ReadFile restrict the token to Identity.OwnRun.
var loggingMethods = []string{
	weirv1.Control_Track_FullMethodName, weirv1.Control_ReadFile_FullMethodName,
	weirv1.Control_FindObjects_FullMethodName, weirv1.Control_StoreObjects_FullMethodName,
}

// identifyLogger identifies a caller by the MLflow token of a command.
func (a *Authenticator) identifyLogger(token string) (id Identity, ok bool) {
	key, err := a.ring.JobsKey(a.store.View)
	taskID := strings.TrimPrefix(token[:max(strings.LastIndexByte(token, '.'), 0)], keyring.LoggingTokenPrefix)
	if err != nil || !hmac.Equal([]byte(token), []byte(keyring.LoggingToken(key, taskID))) {
		return Identity{}, false
	}
	id.Role = RoleUser
	id.LoggingTask = taskID
	a.store.View(func(m *state.Machine) { id.Caller, id.OwnRun, ok = stateview.LoggingCaller(m, taskID) })
	return id, ok
}
