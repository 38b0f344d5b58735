package target

// # Adding a load driver
//
// Package memcached is an example.
//
//  1. Implement Target and Lane in a package under loadgen/target. Submit never blocks, and each operation completes
//     exactly once. loadgen/internal/stream provides pipelined TCP connections.
//  2. Return a Driver with the address schemes and their parser. The parser must call Spec.ParseURL or set ThirdParty,
//     which protects the data that a target already holds. Capacity checks need Inspector.
//  3. Add it to allDrivers in loadgen/target/drivers, and test it with targettest.CheckKinds.
