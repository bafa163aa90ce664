// Package versions caches the last version of each name that an outbox has delivered to each collector, and the
// patches from those versions to newer ones. It does not know the format of a patch.
//
//	<outbox>/.relay/versions/
//	  v1-<SHA-256>            a copy of a delivered file, shared by all slots that hold this content
//	  s1-<slot>-<SHA-256>     a flag file: the [Slot] holds this version
//	  r1-<SHA-256>            a flag file: the version is recurring, because its name has had another
//	  p1-<number>             a patch
//
// A version is removed, with its patches, when no slot holds it. If space is short, recurring
// versions go last. [Open] removes all patches, and every file that it does not understand.
//
// Nothing is synced, and any file may be lost or damaged at any time. A user of the [Cache] must verify a version
// against its digest.
//
// # Terms
//
// A version is the content that a file had at one delivery. A slot is one name at one collector, and holds the
// version that the collector has. A flag file is empty, and its existence records a fact.
package versions
