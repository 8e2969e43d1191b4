module example.com/breakerd/bench

go 1.27

require (
	example.com/breakerd v0.1.0
	github.com/sony/gobreaker/v2 v2.4.0
)

replace example.com/breakerd => ../
