package plan

// resolve returns the demand after some months, with the model's measured bytes per record.
func (in *inputs) resolve(at pick, months float64) demand {
	d := resolve(in.req, in.store, at, months)
	if c := (Correction{Memory: in.model.MemoryFactor, DeviceBytes: in.model.DeviceFactor}); c != (Correction{}) {
		c.apply(&d, &machine{})
	}
	return d
}
