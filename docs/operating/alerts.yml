# Alert rules for Prometheus. Scrape each peer's metrics address in a job named `instar`, and list this file under `rule_files`.
groups:
  - name: instar
    rules:
      - alert: InstarRollOutPaused
        # All peers report the same pause, so they share one alert.
        expr: max by (job, version) (instar_roll_out_paused)
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: Failures or inconclusive results have paused the roll-out of version {{ $labels.version }}.
          description: Run `instar status {{ $labels.version }}` to find the failed peers, and `instar why` there to see the errors. Then release a repair, or run `instar revert`.

      - alert: InstarPeerDown
        expr: up{job="instar"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The peer {{ $labels.instance }} does not respond.
          description: Check its machine, and start the peer again.

      - alert: InstarPeerCutOff
        # The peer has no connection, or more than half of the network is silent.
        expr: |
          sum without (is) (instar_peers{is="admitted"}) > 0 and ignoring (is) (
            instar_peers{is="connected"} == 0
            or ignoring (is) 2 * instar_peers{is="silent"} > ignoring (is) instar_peers{is="admitted"} + 1
          )
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The peer {{ $labels.instance }} cannot reach most other peers.
          description: It may miss releases and halts. Run `instar status` there, and check the machine's connection.

      - alert: InstarServiceDown
        expr: instar_service_up == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: The service at {{ $labels.instance }} does not respond, is not ready, or keeps crashing.
          description: Run `instar why` there to see its errors.

      - alert: InstarExpiryNear
        expr: instar_expiries_due > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A document, a token or a membership expires soon, as {{ $labels.instance }} reports.
          description: Run `instar status` there to see the command that renews it.

      - alert: InstarNeedsOperator
        expr: instar_problems > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: The peer {{ $labels.instance }} has reported a problem for an hour.
          description: Run `instar status` there to see the problem and its remedy.
