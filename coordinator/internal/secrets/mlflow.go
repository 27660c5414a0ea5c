package secrets

import (
	"encoding/json"
	"slices"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/coordinator/internal/core/keyring"
	"github.com/weir-ml/weir/coordinator/internal/core/leader"
	"github.com/weir-ml/weir/internal/security/pki"
)

// AddMLflowToken adds a token to a command that sets "mlflow", valid for the command's own run. The token is passed as a
// secret, so it is masked in logs. The step's own secrets are added later, so a user's token takes precedence.
func AddMLflowToken(t *leader.Term, spec *weirv1.TaskSpec) {
	var config struct{ MLflow bool }
	if spec.Role != weirv1.Role_ROLE_COMMAND || json.Unmarshal([]byte(spec.Config), &config) != nil || !config.MLflow {
		return
	}
	secret := &weirv1.TaskSecret{Variable: "MLFLOW_TRACKING_TOKEN"}
	spec.Secrets = slices.Insert(spec.Secrets, 0, secret)
	key, err := EnsureJobsKey(t.Context(), t) // Unlike the cluster secret, it survives a rotation.
	var authority *pki.Authority
	if err == nil {
		authority, err = pki.NewAuthority(t.Keyring().Current())
	}
	if err != nil {
		secret.Problem = "create the token for MLflow: " + err.Error()
		return
	}
	secret.Value, spec.MlflowCertificates = []byte(keyring.LoggingToken(key, spec.TaskId)), string(authority.PEM())
}
