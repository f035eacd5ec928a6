"""The implementation of `refrain.celery`."""
