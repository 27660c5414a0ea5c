package traffic

import (
	"fmt"
	"time"
)

// LabelLogID identifies the labeled data of a deployment. A later deployment of the same name gets another id.
func LabelLogID(deployment string, created time.Time) uint64 {
	return RolloutHash(fmt.Sprintf("labels/%s/%d", deployment, created.UnixMicro()))
}
