currency: EUR
url: ${{ vars.url }}
tag: replaced
