"""What the stages `agent`, `packages` and `kubernetes` share: databases, Podman, the chart and the commands of the manual."""
