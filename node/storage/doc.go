package storage

// # Write amplification
//
// Defragmentation rewrites live records, so a fuller device writes more bytes for each byte stored:
//
//	fill                                10 %  25 %  40 %  50 %  65 %  80 %
//	uniform overwrites                  1.00  1.03  1.16  1.32  1.74  3.02
//	Zipfian overwrites (exponent 0.99)  1.02  1.13  1.27  1.40  1.68  2.47
//	assumed by plans                    1.06  1.16  1.28  1.38  1.74  2.91
//
// "go test -v -run FollowsTheModel ./node/storage" takes these counts from the engine after at least two passes over a
// device, without the padding of flushes. Its fills stand for a device of at least 7,000 blocks. A smaller device keeps
// a larger share free, and writes more.
