package traffic

import (
	"cmp"
	"slices"
	"strings"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

const (
	// maxRejections is the number of different error messages that are counted at a time.
	maxRejections = 8
	// maxRejectionBytes bounds one message. Messages may quote the request.
	maxRejectionBytes = 300
)

// AddRejection counts requests that were rejected with one message, and returns the updated list. The list is a
// Misra-Gries summary: counts are exact for up to maxRejections different messages. Beyond that they are lower bounds,
// and any message with more than 1/(maxRejections+1) of the requests is still in the list.
func AddRejection(list []*weirv1.Rejection, status uint32, message string, requests uint64) []*weirv1.Rejection {
	if len(message) > maxRejectionBytes {
		message = message[:maxRejectionBytes-len("…")] + "…"
	}
	message = strings.ToValidUTF8(message, "")
	for _, r := range list {
		if r.Status == status && r.Message == message {
			r.Requests += requests
			return list
		}
	}
	list = append(list, &weirv1.Rejection{Status: status, Message: message, Requests: requests})
	if len(list) <= maxRejections {
		return list
	}
	minCount := slices.MinFunc(list, byRequests).Requests
	for _, r := range list {
		r.Requests -= minCount
	}
	// Only one entry is removed, so an example remains even if all messages differ.
	i := slices.IndexFunc(list, func(r *weirv1.Rejection) bool { return r.Requests == 0 })
	return slices.Delete(list, i, i+1)
}

// MergeRejections adds the counts of other to list. The result shares no entries with other.
func MergeRejections(list, other []*weirv1.Rejection) []*weirv1.Rejection {
	for _, r := range other {
		list = AddRejection(list, r.GetStatus(), r.GetMessage(), r.GetRequests())
	}
	return list
}

// TopRejection returns the most frequent entry, or nil if there is none.
func TopRejection(list []*weirv1.Rejection) *weirv1.Rejection {
	if len(list) == 0 {
		return nil
	}
	top := slices.MaxFunc(list, byRequests)
	return &weirv1.Rejection{Status: top.Status, Message: top.Message, Requests: max(top.Requests, 1)}
}

func byRequests(a, b *weirv1.Rejection) int { return cmp.Compare(a.Requests, b.Requests) }
