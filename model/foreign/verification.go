package foreign

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/weir-ml/weir/internal/blob"
	"github.com/weir-ml/weir/model/private"
)

// Verification records are sample inputs of a model, together with the predictions of the library that fitted the model.
// They contain a team's data, so they are not part of the description; see package private.

// MaxVerificationBytes limits the verification records of a version.
const MaxVerificationBytes = 4 << 20

// ReadVerification returns the verification records of a registered model. The result is nil if it has none, or if they
// are outside the scope of store.
func ReadVerification(ctx context.Context, store blob.Store, prefix string) (json.RawMessage, error) {
	content, err := store.Get(ctx, prefix+private.Verification, MaxVerificationBytes)
	if errors.Is(err, blob.ErrNotFound) {
		return nil, nil
	}
	return content, err
}

// upload is what a client sends to register a model. Earlier coordinators drop the additional field.
type upload struct {
	*Description
	Verification json.RawMessage `json:"verification,omitempty"`
}

// MarshalUpload is like Marshal, but includes the verification records. The result must not be stored.
func (d *Description) MarshalUpload() ([]byte, error) {
	content, err := d.Marshal()
	if err != nil || d.Verification == nil {
		return content, err
	}
	return json.Marshal(upload{d, d.Verification})
}

// ParseUpload is like Parse for the result of MarshalUpload.
func ParseUpload(content []byte) (*Description, error) {
	d, err := Parse(content)
	if err != nil {
		return nil, err
	}
	var u upload
	if err := json.Unmarshal(content, &u); err != nil {
		return nil, err
	}
	d.Verification = u.Verification
	if len(d.Verification) > MaxVerificationBytes {
		return nil, fmt.Errorf("the verification records exceed %d MiB; give fewer", MaxVerificationBytes>>20)
	}
	return d, nil
}
