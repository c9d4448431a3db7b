// For go vet and go test in this repository. A project gets go.mod.in.
module example.com/templates

go 1.27.0

require levada v0.0.0

replace levada => ../../sdk-go
