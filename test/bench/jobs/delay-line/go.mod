module delay-line

go 1.27.0
