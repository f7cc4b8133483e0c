exporters:
  otlp/gateway:
    retry_on_failure:
      max_elapsed_time: 15m
    sending_queue:
      queue_size: 5000
