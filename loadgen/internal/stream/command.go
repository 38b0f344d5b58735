package stream

import (
	"strconv"

	"headroom/loadgen/target"
)

// CommandSupport implements target.CommandTarget.
func (s *Server) CommandSupport() (support target.CommandSupport) {
	if p, ok := s.Protocol.(target.CommandTarget); ok {
		support = p.CommandSupport()
	}
	support.KeyPrefix = s.Spec.KeySpace.String() + ":"
	support.NeedsKey = s.Proxy
	return support
}

// CommandSupport implements target.CommandTarget.
func (r *Router) CommandSupport() target.CommandSupport {
	support := r.Server(r.Spec.Addrs[0]).CommandSupport()
	support.Sharded = len(r.Servers()) > 1
	return support
}

// AppendRESPHeader appends the header of a RESP array (kind '*') or bulk string (kind '$') of length n.
func AppendRESPHeader(b []byte, kind byte, n int) []byte {
	return append(strconv.AppendUint(append(b, kind), uint64(n), 10), '\r', '\n')
}

// AppendBulk appends a RESP bulk string.
func AppendBulk[T string | []byte](b []byte, text T) []byte {
	return append(append(AppendRESPHeader(b, '$', len(text)), text...), '\r', '\n')
}
