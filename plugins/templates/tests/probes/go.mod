module example.com/probes

go 1.27.0

require levada v0.0.0

replace levada => ../../../sdk-go
