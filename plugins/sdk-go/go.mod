module levada

go 1.27.0
