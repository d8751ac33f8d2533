"""What each way of saving can gain on a real model, calculated from one recorded pool of samples."""
