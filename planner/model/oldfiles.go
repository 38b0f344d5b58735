package model

// ConvertOld gives a model of an earlier release the form of a current one, and leaves a current one unchanged. The costs
// of batches stay zero, because the costs per operation of an old model include the batches of its runs.
func (m *Model) ConvertOld() {
	// Release 0.1 states no origin of a device, but names the one that it measured.
	for name, d := range m.Devices {
		if d.Origin == "" && name == "measured" {
			d.Origin = Measured
			m.Devices[name] = d
		}
	}
}
