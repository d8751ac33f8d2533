"""One rank of the learner: `torchrun … -m gvm_trainer`.

This module stays light, because reward processes import their parent's main module and must not load torch with it.
"""

if __name__ == "__main__":
    import gc

    from gvm_trainer.checkpoints.fence import exit_when_replaced
    from gvm_trainer.launch import end_with_torchrun

    end_with_torchrun()
    exit_when_replaced()
    gc.disable()  # collections would take a quarter of the time of these imports, and free nothing
    from torch.distributed.elastic.multiprocessing.errors import record

    from gvm_trainer.train import main

    gc.freeze()
    gc.enable()
    record(main)()  # makes torchrun's final report name the first rank's error
