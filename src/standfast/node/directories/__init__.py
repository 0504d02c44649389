"""The copier: the process that copies the files of `directory` resources between the nodes."""
