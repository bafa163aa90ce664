package admin

import "net/http"

// On returns a handler that calls serve on a part that not every node has, such as a running member. find returns
// the part, or the error for the response.
func On[Part any](find func() (Part, error), serve func(Part, http.ResponseWriter, *Request) error) Handler {
	return func(w http.ResponseWriter, r *Request) error {
		part, err := find()
		if err != nil {
			return err
		}
		return serve(part, w, r)
	}
}

// OnParsed is like [On] for a request with input. It calls parse before find, so a malformed request gets the same
// response from a node with the part and from a node without it.
func OnParsed[Part, Input any](find func() (Part, error), parse func(*Request) (Input, error),
	serve func(Part, http.ResponseWriter, *Request, Input) error) Handler {
	return func(w http.ResponseWriter, r *Request) error {
		input, err := parse(r)
		if err != nil {
			return err
		}
		part, err := find()
		if err != nil {
			return err
		}
		return serve(part, w, r, input)
	}
}

// Body is a parser for [OnParsed] that calls [Request.Decode].
func Body[Input any](r *Request) (Input, error) {
	var input Input
	err := r.Decode(&input)
	return input, err
}

// Flag returns a parser for [OnParsed] that calls [Request.Flag].
func Flag(key string) func(*Request) (bool, error) {
	return func(r *Request) (bool, error) { return r.Flag(key) }
}
