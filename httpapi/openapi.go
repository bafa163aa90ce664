package httpapi

import _ "embed"

// OpenAPI describes all admin routes and the collector's port, as YAML. Tests check it against both.
// Its paths are written by hand, and most of its schemas are generated from this package's types.
//
//go:generate go test . ./admin/metrics -run ^TestGenerated -update
//go:embed openapi.yaml
var OpenAPI string
