// Package s3 is the [each.Destination] for Amazon S3 and compatible stores. Each file becomes one
// whole, verified object and replaces none. [New] returns a [Bucket].
//
// A delivery has these steps:
//
//	1 write the object with If-None-Match: *, its SHA-256, and its fingerprint as metadata
//	2 if the name is taken, read that object's fingerprint: the same one means done
//	3 otherwise save the next name as the file's [each.Progress], and repeat
//
// After a crash, step 1 is repeated and ends in step 2. A file with several parts uses a multipart
// upload, whose ID is saved so that the next attempt can abort it.
//
// bucket.go has the steps, multipart.go the multipart upload, settings.go and credentials.go the AWS
// conventions, and errors.go the meaning of each error. ../DESIGN.md explains the decisions.
package s3
