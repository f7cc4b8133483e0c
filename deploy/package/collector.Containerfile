# A supervised collector for `ampora enroll --run`. images.sh builds it in the unpacked tar.gz, from the bases in bases.txt.
ARG BASE SUPERVISOR COLLECTOR
FROM ${SUPERVISOR} AS supervisor
FROM ${COLLECTOR} AS collector

FROM ${BASE}
LABEL org.opencontainers.image.title="Ampora's supervised collector" org.opencontainers.image.licenses=Apache-2.0
COPY --from=collector /otelcol-contrib /usr/bin/otelcol-contrib
COPY --from=supervisor /usr/local/bin/opampsupervisor /usr/bin/opampsupervisor
COPY bin/ampora /usr/bin/ampora
COPY share/doc/ampora /usr/share/doc/ampora
USER 65532:65532
WORKDIR /
ENTRYPOINT ["/usr/bin/ampora"]
