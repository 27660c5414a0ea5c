package serve

import (
	"errors"
	"net/http"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/inference/protocol"
)

// errUserCode has the status of a model that is not deployed, because a retry would not help.
var errUserCode = protocol.Errorf(http.StatusNotFound, "the model runs its own code, which this process refuses because it can reach the data of all teams; "+
	"deploy this version, with an image or at least one replica, to give it separate processes")

// admitUserCode must be called before a version starts a program. It returns errUserCode if this process may not run one
// (DI1).
func (c *modelCache) admitUserCode(version *weirv1.ServedVersion) error {
	if c.refusesUserCode.Load() && !version.GetPredatesIsolation() {
		return errUserCode
	}
	return nil
}

// hasUserCode reports whether a version has started a program, or was refused permission to start one.
func (w *desiredVersion) hasUserCode() bool {
	return errors.Is(w.err, errUserCode) || (w.entry != nil && w.entry.hasProgram)
}
