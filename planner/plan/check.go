package plan

import "context"

// CheckInput returns the error that Make would return for the input, without searching.
func CheckInput(input Input) error {
	_, _, err := newMaker(&input)
	return err
}

// WhyInfeasible returns why no cluster meets the requirements, or "" if one does. It is faster than
// Make, because it does not describe the result.
func WhyInfeasible(ctx context.Context, input Input) (string, error) {
	m, types, err := newMaker(&input)
	if err != nil {
		return "", err
	}
	choices, err := m.search(ctx, types)
	if err != nil || len(choices) == 0 {
		return "", err
	}
	if sortChoices(choices); choices[0].feasible {
		return "", nil
	}
	return choices[0].kind.Name + ": " + choices[0].reason, nil
}

// WhyTooDistant returns why the stated round trips between zones rule out every cluster, whatever
// its model, or "" if they do not.
func WhyTooDistant(input Input) (string, error) {
	m, _, err := newMaker(&input)
	if err != nil {
		return "", err
	}
	red, why := &m.in.req.Redundancy, ""
	for _, copies := range red.Copies {
		for _, racks := range red.Racks {
			err := m.roundTripsTooLong(Layout{Copies: copies, Racks: racks, FailNodes: red.FailNodes, FailRacks: red.FailRacks})
			if err == nil {
				return "", nil
			}
			why = err.Error()
		}
	}
	return why, nil
}
