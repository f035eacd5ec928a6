module refrain.example/refrain

go 1.21
