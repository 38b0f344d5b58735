module headroom/hack/mutate

go 1.27.0
