// Extracts the expressions of etcd's alerts and of both its dashboards, the current one and the one for older Grafana versions. This file
// must be next to the files of the mixin. g.libsonnet is a stub of the panel library.
local base = import 'config.libsonnet';
local config = base._config;
{
  groups: (base + (import 'alerts/alerts.libsonnet')).prometheusAlerts.groups,
  present: (import 'dashboards/targets.libsonnet')({ datasource: { name: 'prometheus' } }, config),
  former: (base + { _config+:: { grafana7x: true } } + (import 'dashboards/etcd-grafana7x.libsonnet')).grafanaDashboards,
}
