import { expect, test } from 'vitest'
import { hasHashInName } from '../../src/http/hashed-name.js'

test.for([
  '/assets/index-DiwrgTda.js',
  '/assets/chart-B_x-3a9Z.css',
  '/assets/logo-CHdo91hT.svg',
  '/_nuxt/BxK3a9Zq.js',
  '/chunk-ABCDEFGH.js',
  '/static/js/main.3f2a1b9c.chunk.js',
  '/static/js/453.81234567.chunk.js',
  '/media/6ce24c58023cc2f8fd88.png'
])('%s carries a hash', path => {
  expect(hasHashInName(path)).toBe(true)
})

test.for([
  '/app.js',
  '/settings.js',
  '/admin-my-panel.js',
  '/react-v18-prod.js',
  '/data-20240101.js',
  '/3f2a1b9c/secret.js',
  '/customer-database.csv',
  '/report-20240101.pdf',
  '/salaries-Q3_final.xlsx',
  '/DSC01234.jpg',
  '/passport-JohnDoe1.png',
  '/550e8400-e29b-41d4-a716-446655440000.jpg',
  '/page-3f2a1b9c.html',
  '/assets/index-DiwrgTda.js.map'
])('%s carries none', path => {
  expect(hasHashInName(path)).toBe(false)
})
