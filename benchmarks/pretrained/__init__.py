"""The recommended job on a pretrained model, examples/reverse.yaml: how fast it is."""
