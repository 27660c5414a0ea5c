//go:build !clouds

package bucket

import "gocloud.dev/blob"

// versionOf returns the value that changes when an object is replaced.
func versionOf(attributes *blob.Attributes) string { return attributes.ETag }

func requireCloudVersion(func(any) bool, string) error { return errUnconditional }
