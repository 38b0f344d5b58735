package observetest

import (
	"fmt"
	"math"
	"math/rand/v2"

	"headroom/node/compression"
	"headroom/node/record"
)

// ValueMarker occurs in every OrderJSON, so that tests can check that no value leaks into an output file.
const ValueMarker = "confidential"

// OrderJSON returns a JSON record whose field names compress only with a dictionary.
func OrderJSON(i int) string {
	r := rand.New(rand.NewPCG(uint64(i), 1))
	return fmt.Sprintf(`{"customer":"%016x","classification":"%s","shipping_method":"standard","payment_token":"%016x%016x",`+
		`"warehouse":"north-%d","gift_wrapping":false,"total_cents":%d}`, r.Uint64(), ValueMarker, r.Uint64(), r.Uint64(), r.IntN(9), r.IntN(1e5))
}

// OrderKey returns the key of an OrderJSON.
func OrderKey(i int) string { return fmt.Sprint("order:", i) }

// OrderCompressionRatio returns the compression ratio that the node's codec achieves on OrderJSON records.
func OrderCompressionRatio() float64 {
	var bodies [][]byte
	for i := range 1200 {
		body, _ := record.AppendBody(nil, "", record.String(OrderKey(i)), []record.Bin{{Name: "v", Value: record.String(OrderJSON(i))}})
		bodies = append(bodies, body)
	}
	ratio, _ := compression.Ratio(bodies)
	return ratio
}

// SkewedSize returns a log-normal size around 200 bytes, or for one record in 2,000 about 400 kB.
func SkewedSize(r *rand.Rand, i int) int {
	if i%2000 == 7 {
		return 200_000 + r.IntN(400_000)
	}
	return 1 + int(200*math.Exp(r.NormFloat64()))
}
