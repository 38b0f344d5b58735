package xdraudit

import (
	"context"
	"errors"

	"headroom/node/client"
	"headroom/node/record"
	"headroom/node/transport/certs"
)

// Cluster is a Store backed by a Headroom cluster.
type Cluster struct{ client *client.Client }

// Dial connects to a cluster through the given seed addresses.
func Dial(ctx context.Context, seeds []string, credentials, namespace string) (*Cluster, error) {
	c, err := client.Dial(ctx, client.Config{
		Seeds:       seeds,
		Credentials: certs.ClientDir(credentials),
		Namespace:   namespace,
		Name:        "linked",
	})
	if err != nil {
		return nil, err
	}
	return &Cluster{c}, nil
}

// Close closes the connections.
func (c *Cluster) Close() error { return c.client.Close() }

func keyOf(set string, key int) client.Key {
	return client.Key{Set: set, Value: record.Int(int64(key))}
}

// Get implements Store.
func (c *Cluster) Get(ctx context.Context, set string, key int) (string, error) {
	r, err := c.client.Get(ctx, keyOf(set, key))
	if errors.Is(err, client.ErrNotFound) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	v, _ := r.Get("v")
	text, _ := v.Str()
	return text, nil
}

// Put implements Store.
func (c *Cluster) Put(ctx context.Context, set string, key int, value string) error {
	return markInDoubt(c.client.Put(ctx, keyOf(set, key), []record.Bin{{Name: "v", Value: record.String(value)}}))
}

// Delete implements Store.
func (c *Cluster) Delete(ctx context.Context, set string, key int) error {
	err := c.client.Delete(ctx, keyOf(set, key))
	if errors.Is(err, client.ErrNotFound) {
		return ErrNothingToDelete
	}
	return markInDoubt(err)
}

func markInDoubt(err error) error {
	if errors.Is(err, client.ErrInDoubt) {
		return errors.Join(ErrInDoubt, err)
	}
	return err
}
