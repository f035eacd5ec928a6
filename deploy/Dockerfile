# Contains only the static binary, root certificates and an empty data directory.
# `deploy/build-image.sh` creates the build context.
FROM scratch

# A new named volume inherits its owner from this directory.
COPY --chown=65532:65532 data /data
COPY ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY refrain /refrain

# All persistent data is stored here. The rest of the file system can be read-only.
ENV REFRAIN_DATA=/data
VOLUME /data

# An empty /data can mean a lost volume, so the node waits instead of forming a cluster.
ENV REFRAIN_JOIN=true
ENV REFRAIN_SEPARATE_KEYS=true

# Numeric IDs, because the image has no /etc/passwd.
USER 65532:65532

# Client port (gRPC and HTTP) and peer port.
EXPOSE 7400 7401

# Readiness check. The command's 2 s timeout must be shorter than Docker's 3 s.
HEALTHCHECK --interval=5s --timeout=3s --start-period=60s --retries=3 \
    CMD ["/refrain", "health", "--timeout", "2s"]

STOPSIGNAL SIGTERM
ENTRYPOINT ["/refrain"]
CMD ["serve"]
