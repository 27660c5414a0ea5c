//go:build clouds

package bucket

import (
	"strconv"

	"cloud.google.com/go/storage"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob"
	azureblob "github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"gocloud.dev/blob"
)

// versionOf returns the value that changes when an object is replaced.
func versionOf(attributes *blob.Attributes) string {
	if google := new(storage.ObjectAttrs); attributes.As(google) {
		return strconv.FormatInt(google.Generation, 10)
	}
	return attributes.ETag
}

// requireCloudVersion is requireVersion for Google Cloud Storage and Azure.
func requireCloudVersion(as func(any) bool, version string) error {
	var object **storage.ObjectHandle
	var options *azblob.UploadStreamOptions
	switch {
	case as(&object):
		generation, err := strconv.ParseInt(version, 10, 64)
		*object = (*object).If(storage.Conditions{GenerationMatch: generation})
		return err
	case as(&options):
		tag := azcore.ETag(version)
		options.AccessConditions = &azblob.AccessConditions{ModifiedAccessConditions: &azureblob.ModifiedAccessConditions{IfMatch: &tag}}
		return nil
	}
	return errUnconditional
}
