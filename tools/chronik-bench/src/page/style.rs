//! The page's style sheet. It follows the reader's choice of light or dark.

pub(super) const SHEET: &str = "
:root { color-scheme: light dark; --paper: #fff; --ink: #1c2128; --faint: #59636e; --rule: #d8dee4; --box: #f4f6f8;
  --alert: #a01c22; --alert-box: #fff0ee }
@media (prefers-color-scheme: dark) {
  :root { --paper: #14171c; --ink: #e3e8ee; --faint: #9aa5b1; --rule: #333a44; --box: #1e232b;
    --alert: #ffa198; --alert-box: #33191b }
}
body { max-width: 1120px; margin: 0 auto; padding: 12px 20px 40px; background: var(--paper); color: var(--ink);
  font: 15px/1.5 system-ui, sans-serif }
h1 { font-size: 24px; margin-bottom: 4px }
h2 { font-size: 19px; margin: 32px 0 4px; padding-top: 16px; border-top: 1px solid var(--rule) }
p { margin: 0 0 14px; color: var(--faint) }
a { color: inherit }
h3 { font-size: 17px; margin: 0 0 4px }
ul { margin: 4px 0; font-size: 14px }
.unknown { color: var(--faint) }
.answer { margin-bottom: 14px; padding: 12px 14px; border-left: 4px solid; background: var(--box) }
details { padding: 5px 0; border-bottom: 1px solid var(--rule) }
summary { cursor: pointer }
.alert { color: var(--alert); background: var(--alert-box) }
p.alert { padding: 10px 14px; border-left: 4px solid }
.charts { display: grid; grid-template-columns: repeat(auto-fill, minmax(min(440px, 100%), 1fr)); gap: 20px 40px;
  align-items: end }
.narrow { grid-template-columns: repeat(auto-fill, minmax(min(300px, 100%), 1fr)); gap: 8px; margin: 8px 0 }
.wide { overflow-x: auto }
table { width: 100%; border-collapse: collapse; font-size: 14px }
th, td { padding: 5px 9px; text-align: left; border-bottom: 1px solid var(--rule) }
.name { white-space: nowrap }
.number { text-align: right; white-space: nowrap; font-variant-numeric: tabular-nums }
pre { padding: 12px 14px; background: var(--box); font-size: 13px; white-space: pre-wrap }
dl { display: grid; grid-template-columns: fit-content(40%) 1fr; gap: 4px 24px }
dt { color: var(--faint) }
dd { margin: 0 }
pre, dt, dd, p, li, summary { overflow-wrap: anywhere }
";
