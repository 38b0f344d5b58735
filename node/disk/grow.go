package disk

import "errors"

// Grower is a Device that can be extended.
type Grower interface {
	// Grow allocates space, so that the device has at least size bytes, a multiple of BlockSize. The next Sync makes
	// that durable. After an error, the size is unchanged. Calls must not overlap.
	Grow(size int64) error
}

// Grow extends d. It returns errors.ErrUnsupported if d is not a Grower.
func Grow(d Device, size int64) error {
	if g, ok := d.(Grower); ok {
		return g.Grow(size)
	}
	return errors.ErrUnsupported
}

// Grow implements Grower.
func (g *Guard) Grow(size int64) error {
	const op = guardRead // like a read, it loses no data if it fails after its timeout
	return g.runGuarded(op, func() error { return Grow(g.Device, size) })
}

// Grow implements Grower.
func (d *osDevice) Grow(size int64) error {
	if !d.addRef() {
		return ErrClosed
	}
	defer d.removeRef()
	if size <= d.Size() {
		return nil
	}
	return d.allocate(d.Size(), size)
}
