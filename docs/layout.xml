<doxygenlayout version="1.0">
  <!-- A header's page starts with its contract. All other pages keep Doxygen's default layout. -->
  <file>
    <detaileddescription title="Contract"/>
    <sourcelink visible="yes"/>
    <memberdecl>
      <classes visible="yes"/>
      <concepts visible="yes"/>
      <defines/>
      <typedefs/>
      <enums/>
      <functions/>
      <variables/>
    </memberdecl>
    <memberdef>
      <defines/>
      <typedefs/>
      <enums/>
      <functions/>
      <variables/>
    </memberdef>
  </file>
</doxygenlayout>
