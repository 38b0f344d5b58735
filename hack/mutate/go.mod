module headroom/hack/mutate

go 1.26.0
