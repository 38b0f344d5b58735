package store

import (
	"slices"
	"strings"

	"headroom/node/redis"
	"headroom/planner/requirements"
)

// ForwardedGetFactor estimates the cluster's CPU time for a forwarded get, as a multiple of a direct one. A get of 1 KiB
// through the gateway for Aerospike clients took four to five times as much under light load.
const ForwardedGetFactor = 4.5

// UsesRedisGateway reports whether the application's Redis clients connect to the store's gateway.
func UsesRedisGateway(s Store, r *requirements.Requirements) bool {
	return r.Application.Protocol != "" && s.Traits().API.RedisGateway
}

// GatewayProtocol returns the value of application.protocol for moving an application from one store to another. Unless the
// key is stated, Redis clients keep their protocol if they can.
func GatewayProtocol(r *requirements.Requirements, from, to Store, isSharded bool) string {
	canKeepClients := from.Traits().API.RedisClients && to.Traits().API.RedisGateway
	switch {
	case !canKeepClients || r.Application.Protocol != "" || !r.IsAssumed(nil, requirements.KeyProtocol):
		return r.Application.Protocol
	case isSharded:
		return requirements.RedisClusterProtocol
	}
	return requirements.RedisProtocol
}

// UnsupportedCommands returns the application's Redis commands that the store's gateway rejects.
func UnsupportedCommands(s Store, r *requirements.Requirements) []string {
	if !UsesRedisGateway(s, r) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.Application.Commands), func(name string) bool {
		return redis.Supports(strings.Replace(name, "-", "|", 1))
	})
}
