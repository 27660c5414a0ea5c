package bucket

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"
	"gocloud.dev/blob"

	weirblob "github.com/weir-ml/weir/internal/blob"
)

// refusedError is a permanent error other than a missing object or a lack of permission. It does not wrap the response,
// whose status can be misleading: S3 reports a wrong clock as 403 Forbidden.
type refusedError string

func (e refusedError) Error() string { return string(e) }

func (refusedError) Unwrap() error { return weirblob.ErrRefused }

// diagnose replaces an error response of S3 by its cause and the fix, if they are known.
func diagnose(err error) error {
	response, hasResponse := errors.AsType[*smithyhttp.ResponseError](err)
	reported, hasCode := errors.AsType[smithy.APIError](err)
	if !hasResponse || !hasCode {
		return err
	}
	status, code := response.HTTPStatusCode(), reported.ErrorCode()
	region := response.Response.Header.Get("X-Amz-Bucket-Region")
	isElsewhere := status == http.StatusMovedPermanently || code == "IllegalLocationConstraintException"
	switch {
	case region != "" && (isElsewhere || code == "AuthorizationHeaderMalformed"):
		return refusedError(fmt.Sprintf("the bucket is in the region %s; set region=%[1]s in its URL", region))
	case isElsewhere:
		return refusedError("the bucket is in another region or at another endpoint; correct 'region' or 'endpoint' in its URL")
	case code == "ExpiredToken" || code == "TokenRefreshRequired":
		return refusedError("the session token has expired; renew the credentials, including AWS_SESSION_TOKEN")
	case code == "RequestTimeTooSkewed":
		return refusedError("this machine's clock differs too much from that of the bucket's server; synchronize the clocks with NTP")
	case status == http.StatusNotImplemented:
		return refusedError(fmt.Sprintf("the server does not implement the request (HTTP status 501: %s); "+
			"check that it supports conditional writes and checksums, as in docs/operations/storage.md", reported.ErrorMessage()))
	}
	return err
}

// s3Code returns the code of the error response of S3 that caused err, or "".
func s3Code(err error) string {
	if reported, ok := errors.AsType[smithy.APIError](err); ok {
		return reported.ErrorCode()
	}
	return ""
}

// attributesOf returns the attributes of an object. The response to a HEAD request has no body, so if its status has
// several possible causes, attributesOf sends a GET request and returns that request's error.
func attributesOf(ctx context.Context, objects *blob.Bucket, key string) (*blob.Attributes, error) {
	attributes, err := objects.Attributes(ctx, key)
	status := httpStatus(normalizeError(err))
	if status != http.StatusBadRequest && status != http.StatusForbidden {
		return attributes, err
	}
	reader, err := objects.NewRangeReader(ctx, key, 0, 1, readOptions)
	if err == nil {
		_ = reader.Close() // read only
	} else if httpStatus(normalizeError(err)) == status {
		return nil, err
	}
	return objects.Attributes(ctx, key) // The SDK may have compensated for a wrong clock meanwhile.
}
