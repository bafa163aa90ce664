// Package s3 is the [remote.Destination] and the [remote.Source] for Amazon S3 and compatible stores.
//
// # Delivering
//
// Each file becomes one whole, verified object and replaces none. [New] returns a [Bucket].
//
// A delivery has these steps:
//
//	1 write the object with If-None-Match: *, its checksum, and its fingerprint as metadata
//	2 if the write succeeds, look for evidence that an S3 store has the object
//	3 if the name is taken, read that object's fingerprint: the same one means done
//	4 otherwise save the next name as the file's [remote.Progress], and repeat
//
// After a crash, step 1 is repeated and ends in step 3. A file with several parts uses a multipart
// upload. After an outage, the same process continues that upload. Its ID is saved so that another
// process can abort it.
//
// # Fetching
//
// [NewSource] returns a [Source]. Its requests name the ETag of the listed version as their condition. A
// download is compared with the object's checksum, or else with an ETag that is derived from MD5.
//
// # Files
//
//	source.go                listing, and deleting or moving an object
//	version.go               comparing an object with its listed version
//	download.go              reading an object, and verifying its content
//	bucket.go                the steps of a delivery, and the test of the store
//	object.go, multipart.go  the two ways to write an object, with their evidence and checksums
//	client.go                the calls of the AWS SDK, which follow the bucket's region
//	exchange.go, deadline.go one HTTP request, its response, and its deadline
//	headers.go               the headers that the operator adds
//	endpoint.go              the address and the region of a request
//	settings.go, profile.go  the AWS variables and files, and the check for a mistyped endpoint
//	credentials.go           the SDK's sources of credentials, without the metadata services by default
//	errors.go                the cause and the remedy of each error
//
// DESIGN.md explains the decisions.
package s3
