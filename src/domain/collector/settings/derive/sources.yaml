# The components of the table, by their folder in the collector's repository or in that of contrib. The Go type of a
# component's settings is `Config`, unless another name follows a dot.
core:
  - receiver/otlpreceiver
  - processor/batchprocessor
  - processor/memorylimiterprocessor
  - exporter/debugexporter
  - exporter/otlpexporter
  - exporter/otlphttpexporter
  - extension/zpagesextension
contrib:
  - receiver/awsecscontainermetricsreceiver
  - receiver/collectdreceiver
  - receiver/filelogreceiver.FileLogConfig
  - receiver/fluentforwardreceiver
  - receiver/hostmetricsreceiver
  - receiver/jaegerreceiver
  - receiver/journaldreceiver.JournaldConfig
  - receiver/k8sclusterreceiver
  - receiver/kafkareceiver
  - receiver/kubeletstatsreceiver
  - receiver/prometheusreceiver
  - receiver/statsdreceiver
  - receiver/syslogreceiver.SysLogConfig
  - receiver/tcplogreceiver.TCPLogConfig
  - receiver/udplogreceiver.UDPLogConfig
  - receiver/zipkinreceiver
  - processor/attributesprocessor
  - processor/cumulativetodeltaprocessor
  - processor/deltatocumulativeprocessor
  - processor/deltatorateprocessor
  - processor/filterprocessor
  - processor/groupbyattrsprocessor
  - processor/groupbytraceprocessor
  - processor/metricsgenerationprocessor
  - processor/metricstarttimeprocessor
  - processor/metricstransformprocessor
  - processor/probabilisticsamplerprocessor
  - processor/redactionprocessor
  - processor/resourcedetectionprocessor
  - processor/resourceprocessor
  - processor/spanprocessor
  - processor/tailsamplingprocessor
  - processor/transformprocessor
  - exporter/fileexporter
  - exporter/kafkaexporter
  - exporter/loadbalancingexporter
  - exporter/prometheusexporter
  - exporter/prometheusremotewriteexporter
  - exporter/splunkhecexporter
  - exporter/zipkinexporter
  - connector/countconnector
  - connector/servicegraphconnector
  - connector/spanmetricsconnector
  - extension/basicauthextension
  - extension/bearertokenauthextension
  - extension/headerssetterextension
  - extension/healthcheckextension
  - extension/oauth2clientauthextension
  - extension/observer/ecsobserver
  - extension/oidcauthextension
  - extension/opampextension
  - extension/pprofextension
  - extension/storage/filestorage
# The stable modules of contrib have versions of their own.
contrib_stable:
  - processor/k8sattributesprocessor

# A type with a method `Unmarshal` can accept anything, so the table leaves it unchecked. These methods were read: they
# accept the type's fields and no other key.
plain_decoders:
  - confighttp.ClientConfig
  - confighttp.ServerConfig
  - countconnector.Config
  - exporterhelper/queuebatch.Config
  - fileexporter.Config
  - filterprocessor.Config
  - healthcheck.Config
  - hostmetricsreceiver.Config
  - kafkareceiver.Config
  - kubeletstatsreceiver.Config
  - prometheusremotewriteexporter.Config
  - syslogreceiver.SysLogConfig
  - transformprocessor.Config

# A statement or condition can stand in the place of these types.
also_strings:
  - filterprocessor/condition.ContextConditions
  - transformprocessor/common.ContextStatements

# The values of types whose schema does not list them. They are those that the method `UnmarshalText` accepts.
values:
  configtelemetry.Level: [none, basic, normal, detailed]
  exporterhelper/request.SizerType: [requests, items, bytes]
  filterprocessor/condition.ContextID: [resource, scope, span, spanevent, metric, datapoint, log, profile]
  otlphttpexporter.EncodingType: [proto, json]
  ottl.ErrorMode: [ignore, propagate, silent]
  transformprocessor/common.ContextID: [resource, scope, span, spanevent, metric, datapoint, exemplar, log, profile]
