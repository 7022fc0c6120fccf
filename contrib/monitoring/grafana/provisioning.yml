# Makes Grafana load the dashboards of this folder. Copy this file to /etc/grafana/provisioning/dashboards/, and the folder to `path`.
apiVersion: 1
providers:
  - name: quorate
    folder: etcd
    type: file
    options:
      path: /usr/share/quorate/monitoring/grafana
