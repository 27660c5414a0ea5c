optimizer: {lr: 0.125}
epochs: 2
label: ${oc.env:UPLOAD}
tracker: {api_key: SECRET-in-the-configuration}
