package bucket

import (
	"errors"
	"io/fs"
	"net/http"

	"gocloud.dev/gcerrors"
)

// errNoRegion is the first error of a process without any AWS configuration.
var errNoRegion = errors.New("the bucket's region is unknown; set AWS_REGION, or add ?region=NAME to the URL; " +
	"on EC2, " + metadataVariable + "=false takes the region and credentials from the instance role")

// NoAccess reports whether an error means that this process is not configured for a bucket or that its credentials were
// rejected. A process with other credentials may succeed. It is false for errors of local files.
func NoAccess(err error) bool {
	if errors.Is(err, errNoRegion) || gcerrors.Code(err) == gcerrors.PermissionDenied {
		return true
	}
	if friendly, ok := errors.AsType[*friendlyError](err); ok {
		return errors.Is(friendly, fs.ErrPermission)
	}
	var response interface{ HTTPStatusCode() int }
	if !errors.As(err, &response) {
		return false
	}
	return response.HTTPStatusCode() == http.StatusUnauthorized || response.HTTPStatusCode() == http.StatusForbidden
}
