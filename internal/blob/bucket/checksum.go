package bucket

import (
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"gocloud.dev/blob"

	"github.com/weir-ml/weir/internal/host/checksum"
)

func metadataOf(sum checksum.Sum) map[string]string {
	if sum == "" {
		return nil
	}
	return map[string]string{checksumKey: string(sum)}
}

// checksumOf returns the checksum in the response of a reader. The portable API would need a second request.
func checksumOf(reader *blob.Reader) checksum.Sum {
	if response := new(s3.GetObjectOutput); reader.As(response) {
		return checksum.Sum(response.Metadata[checksumKey])
	}
	return checksum.Sum(cloudMetadata(reader, checksumKey))
}
