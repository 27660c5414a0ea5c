package bucket

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
	"github.com/aws/smithy-go/middleware"
)

// encryptionType returns the SDK's spelling of the URL option ssetype, or "" if it names no encryption.
func encryptionType(option string) types.ServerSideEncryption {
	for _, known := range types.ServerSideEncryptionAes256.Values() {
		if strings.EqualFold(string(known), option) {
			return known
		}
	}
	return ""
}

// suggestEncryption adds the URL options for server-side encryption to the error of a denied write that requested none.
// S3 does not report which condition of a bucket policy denied a request.
func suggestEncryption(stack *middleware.Stack) error {
	return stack.Initialize.Add(middleware.InitializeMiddlewareFunc("SuggestEncryption", func(
		ctx context.Context, in middleware.InitializeInput, next middleware.InitializeHandler,
	) (middleware.InitializeOutput, middleware.Metadata, error) {
		out, metadata, err := next.HandleInitialize(ctx, in)
		var unencrypted bool
		switch request := in.Parameters.(type) {
		case *s3.PutObjectInput:
			unencrypted = request.ServerSideEncryption == ""
		case *s3.CreateMultipartUploadInput:
			unencrypted = request.ServerSideEncryption == ""
		}
		if refusal, ok := errors.AsType[smithy.APIError](err); ok && unencrypted && refusal.ErrorCode() == "AccessDenied" {
			err = fmt.Errorf("%w; if the bucket requires server-side encryption, add ssetype=AES256 or ssetype=aws:kms&kmskeyid=ARN to its URL", err)
		}
		return out, metadata, err
	}), middleware.Before)
}
