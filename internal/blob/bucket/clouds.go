//go:build clouds

package bucket

import (
	"gocloud.dev/blob/azureblob"
	"gocloud.dev/blob/gcsblob"
)

// otherClouds lists the supported bucket URL schemes other than s3.
var otherClouds = []string{gcsblob.Scheme, azureblob.Scheme}
