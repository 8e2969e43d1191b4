module example.com/shop

go 1.27

require example.com/breakerd v0.1.0

replace example.com/breakerd => ../
