"""The images of prompts: their files, their places among the tokens, and what a model's processor makes of them."""
