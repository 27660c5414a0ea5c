package operator

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/weir-ml/weir/dataloader"
)

// isDataset reports whether the value of a file setting is a set of a split instead of a file name.
func isDataset(value json.RawMessage) bool { return bytes.HasPrefix(value, []byte("{")) }

// decodeDataset decodes a file setting for which isDataset holds. hasOptions reports that the step sets header or read.
func decodeDataset(setting string, value json.RawMessage, hasOptions bool) (data dataloader.Dataset, err error) {
	if err := json.Unmarshal(value, &data); err != nil || len(data.Files) == 0 {
		return data, fmt.Errorf("%s: %.100s is neither a file nor a dataset", setting, value)
	}
	if hasOptions {
		return data, fmt.Errorf("%s: a dataset is read with the options of its split; remove 'header' and 'read'", setting)
	}
	return data, nil
}
