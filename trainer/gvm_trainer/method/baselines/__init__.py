"""The baseline that is fitted on earlier iterations, so that a prompt needs only one sample."""
