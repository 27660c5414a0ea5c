//go:build !clouds

package bucket

// otherClouds lists the supported bucket URL schemes other than s3. It is empty by default, because their SDKs would
// double the size of the binary.
var otherClouds []string
