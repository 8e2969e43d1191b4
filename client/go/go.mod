module example.com/breakerd

go 1.27
