package cli

import (
	"errors"
	"fmt"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// ExplainSendOptions replaces the error of a member that does not know the field send_options of a request.
func ExplainSendOptions(err error, member *httpapi.Client, options config.SendOptions) error {
	if p, ok := errors.AsType[*httpapi.Problem](err); ok && p.Code == "bad-body" && len(options) > 0 {
		return fmt.Errorf("the member at %s runs an older version that cannot set the options of an outbox; upgrade the members first", member.Addr())
	}
	return err
}
