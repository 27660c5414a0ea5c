// Package door exports the type of an authenticated client, which the API of package serve exposes.
package door

import "github.com/weir-ml/weir/internal/serve/auth"

// Visitor is the authenticated client of a prediction request.
type Visitor = auth.Visitor
