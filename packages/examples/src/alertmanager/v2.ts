import { defineContract, defineProgram, defineUpgrade, json, post, translate } from '@instar/simulator-runtime'

const v1 = defineContract('Alerts', { send: post('/api/v1/alerts', json<object[]>(), json<unknown>()) })
const v2 = defineContract('Alerts', { send: post('/api/v2/alerts', json<object[]>(), json<unknown>()) })

export default defineUpgrade({
  from: v1,
  to: defineProgram(v2, {
    files: 'alertmanager-0.28.1',
    run: [
      './prometheus-alertmanager',
      '--config.file={data}/alertmanager.yml',
      '--storage.path={data}',
      '--web.listen-address=127.0.0.1:{port}',
      '--cluster.listen-address='
    ],
    ready: '/-/ready'
  }),
  past: translate(v1, v2, { send: (request, next) => next.send(request) })
})
